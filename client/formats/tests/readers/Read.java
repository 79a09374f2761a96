// Read.java FILE...: prints what Java reads from each file, as pairs of names and a value, or null.

import java.io.FileReader;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Properties;
import java.util.StringJoiner;

class Read {
    public static void main(String[] paths) throws IOException {
        StringJoiner files = new StringJoiner(",", "[", "]");
        for (String path : paths) {
            files.add(read(path));
        }
        System.out.println(files);
    }

    static String read(String path) throws IOException {
        Properties properties = new Properties();
        try (FileReader file = new FileReader(path, StandardCharsets.UTF_8)) {
            properties.load(file);
        } catch (IllegalArgumentException invalid) {
            return "null";
        }
        StringJoiner pairs = new StringJoiner(",", "[", "]");
        for (String name : properties.stringPropertyNames()) {
            StringJoiner parts = new StringJoiner(",", "[", "]");
            for (String part : name.split("\\.", -1)) {
                parts.add(quoted(part));
            }
            pairs.add("[" + parts + "," + quoted(properties.getProperty(name)) + "]");
        }
        return pairs.toString();
    }

    static String quoted(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        text.chars().forEach(unit -> quoted.append(String.format("\\u%04x", unit)));
        return quoted + "\"";
    }
}
