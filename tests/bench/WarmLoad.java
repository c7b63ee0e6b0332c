import java.util.Scanner;

/** Runs the peers' load generator once for each line "produce|consume KEY=VALUE ...", in one JVM. */
public class WarmLoad {
    public static void main(String[] arguments) {
        for (Scanner in = new Scanner(System.in); in.hasNextLine();) {
            String[] words = in.nextLine().split("[ =]");
            Load.OPT.clear();
            for (int i = 1; i < words.length; i += 2) Load.OPT.put(words[i], words[i + 1]);
            try {
                if (words[0].equals("produce")) Load.produce();
                else Load.consume();
            } catch (Throwable e) {
                e.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
            System.out.println("\n@");
        }
        Runtime.getRuntime().halt(0);
    }
}
