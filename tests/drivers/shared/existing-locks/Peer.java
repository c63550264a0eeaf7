import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;

/** A Java service that takes locks. It reads one tab-separated command from each line, and answers when it is done. */
abstract class Peer {
  abstract void lock(String name) throws Exception;

  abstract void unlock(String name) throws Exception;

  void serve() throws Exception {
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    System.out.println("done");
    for (String line; (line = input.readLine()) != null; ) {
      String[] words = line.split("\t");
      switch (words[0]) {
        case "lock" -> lock(words[1]);
        case "unlock" -> unlock(words[1]);
        case "increment" -> increment(words[1], Path.of(words[2]));
        default -> throw new IllegalArgumentException(line);
      }
      System.out.println("done");
    }
    System.exit(0);
  }

  private void increment(String name, Path file) throws Exception {
    lock(name);
    int count = Integer.parseInt(Files.readString(file).trim());
    Thread.sleep(2);
    Files.writeString(file, String.valueOf(count + 1));
    unlock(name);
  }
}
