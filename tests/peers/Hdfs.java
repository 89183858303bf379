import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.MiniDFSCluster;

/**
 * A NameNode and three DataNodes on loopback: Hdfs DIRECTORY.
 *
 * <p>Prints {@code ready HOST:PORT} and serves until its standard input ends. The command {@code
 * count DIRECTORY SUFFIX} is answered with {@code ok N}, the number of such files below it.
 */
public class Hdfs {
    public static void main(String[] arguments) throws IOException {
        var builder = new MiniDFSCluster.Builder(new Configuration(), new File(arguments[0]));
        try (var cluster = builder.numDataNodes(3).build()) {
            cluster.waitActive();
            System.out.println("ready 127.0.0.1:" + cluster.getNameNodePort());
            var commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
            for (String line; (line = commands.readLine()) != null; ) {
                String[] words = line.split(" ");
                System.out.println("ok " + count(cluster.getFileSystem(), new Path(words[1]), words[2]));
            }
        }
        System.exit(0);
    }

    private static int count(FileSystem files, Path directory, String suffix) throws IOException {
        int count = 0;
        for (var found = files.listFiles(directory, true); found.hasNext(); ) {
            count += found.next().getPath().toString().endsWith(suffix) ? 1 : 0;
        }
        return count;
    }
}
