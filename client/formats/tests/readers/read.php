<?php
// read.php FILE...: prints what PHP reads from each file, as pairs of names and a value, or null.

declare(strict_types=1);

/** @return list<array{list<string>, string}>|null */
function read(string $path): ?array
{
    $sections = @parse_ini_file($path, true);
    if ($sections === false) {
        return null;
    }
    $pairs = [];
    foreach ($sections as $section => $values) {
        if (!is_array($values)) {
            $pairs[] = [[(string) $section], $values];
            continue;
        }
        $above = explode('/', (string) $section);
        $pairs[] = [$above, '<section>'];
        foreach ($values as $name => $value) {
            if (is_array($value)) {
                ksort($value, SORT_STRING);
            }
            $pairs[] = [[...$above, (string) $name], is_array($value) ? json_encode($value) : $value];
        }
    }
    return $pairs;
}

echo json_encode(array_map('read', array_slice($argv, 1)), JSON_INVALID_UTF8_SUBSTITUTE);
