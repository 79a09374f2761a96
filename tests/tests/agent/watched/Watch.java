// Watch.java FILE: prints the file after each modification.

import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardWatchEventKinds;
import java.nio.file.WatchEvent;
import java.nio.file.WatchKey;
import java.nio.file.WatchService;

class Watch {
    public static void main(String[] arguments) throws Exception {
        Path file = Path.of(arguments[0]);
        WatchService service = file.getFileSystem().newWatchService();
        file.getParent().register(service, StandardWatchEventKinds.ENTRY_MODIFY);
        System.out.println("watching");
        while (true) {
            WatchKey key = service.take();
            for (WatchEvent<?> event : key.pollEvents()) {
                if (file.getFileName().equals(event.context())) {
                    System.out.println(Files.readString(file));
                }
            }
            key.reset();
        }
    }
}
