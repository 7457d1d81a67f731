// Runs Kafka's tools one after the other in one JVM, so that a turn measures a warm client.
//
// Each line of the input is a class of org.apache.kafka.tools and its arguments, separated by tabs. The tool's output
// is followed by the line "done".

import java.util.Arrays;
import java.util.Scanner;

public class WarmTools {
    public static void main(String[] unused) throws Exception {
        for (var input = new Scanner(System.in); input.hasNextLine(); System.out.println("done")) {
            String[] words = input.nextLine().split("\t");
            Object arguments = Arrays.copyOfRange(words, 1, words.length);
            Class.forName("org.apache.kafka.tools." + words[0]).getMethod("main", String[].class).invoke(null, arguments);
        }
    }
}
