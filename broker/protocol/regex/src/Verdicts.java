import com.google.re2j.Pattern;
import com.google.re2j.PatternSyntaxException;
import java.util.ArrayList;
import java.util.List;
import java.util.Random;
import java.util.stream.Collectors;

/**
 * Prints RE2/J's verdicts on fixed and generated patterns. The arguments are the seed and the number to generate:
 *
 * <pre>java -cp KAFKA/libs/re2j-1.8.jar Verdicts.java 1 500 > verdicts.jsonl</pre>
 */
public class Verdicts {
    static final List<String> NAMES = List.of(
        "", "a", "b", "A", "k", "S", "0", "_", "-", ".", "]", "{", " ", "\n", "\013", "aa", "ab", "aB", "ba", "a-", "a]",
        "a\n", "a\nb", "a b", "aaa", "abab", "a{,2}", "a{01}", "orders.eu", "orders.eu-1", "ordersXeu",
        "\u00e9", "\u00c9", "a\u00e9", "\u017f", "\u212a", "\u03b1", "\u0663", "\u4e2d", "\u20ba", "\ud801\udc00");

    /** Separated by spaces. */
    static final String FIXED = """
        orders\\.[\\w.-]{1,30} orders[\\w-.]+ \\Qorders.eu\\E.* \\Qorders.eu a\\Q\\E* \\Qab\\E+ a\\E a|b a)|(b a{,2} a{01}
        a{1000} a{1001} a{2,1} a{99999999999} a** a*+ a*?? a{2}{2} a*(?i)* * (*) a|* ^* (?) (?-) (?i-:a) (?i-i)a (?x)a
        (?u)a (?=a)a (?<!a)b (?<n>a)(?P<m>b) (?<n>a)(?<n>b) (?<1>a) (?<>a) (?P=n) (a)\\1 \\141 \\0 \\8 \\x61 \\x6 \\x{61}
        \\x{} \\x{110000} \\x{d800} [\\x{d800}-\\x{10ffff}] \\u0061 \\e \\C \\Z \\h \\< \\_ \\ []a] [] [^] [^]a] [a-] [b-a]
        [a-\\d] [\\d-a] [\\b] [a&&b] [a--b] [[a]] [a-z&&[^b]] [[:alpha:]] [[:^word:]] [[:space:]] [[:no:]] [[:] [[:a] \\s
        (?i)k (?i)\\W (?i)[^k] (?i)\\p{Lu} (?i)\\P{Ll} \\pL \\p{^L} \\P{^Greek} \\p{greek} \\p{Letter} \\p{sc=Greek} \\p \\p{L
        \\p{Any} \\p{Cs} \\p{Cn} \\p{Zl} \\p{Unknown} \\pC \\pS a$\\n (?m)a$\\n^b (?s)a.b a.b a\\b. a\\B. \\Aa\\z (a(?i))b (?i)a|b
        """;

    static final String[] TOKENS = """
        a a a b b A k s 0 _ - . . \\. \\- \u00e9 \\n * + ? *? {2} {0} {1,2} {1,} { } , | | ( ( ) ) (?: (?i) (?i: (?-i) (?s) (?m)
        (?U) (?<n> [ [ [^ ] ] [ab] [^a] [a-z] [:alpha:] [:^upper:] && ^ $ \\A \\z \\b \\B \\w \\W \\d \\D \\s \\S \\pL \\PL \\p{Lu}
        \\p{^Ll} \\p{Latin} \\Q \\E \\x41 \\x{212a} \\142 \\ (a|b) (a|ab)* (|a) .*
        """.strip().split("\\s");

    public static void main(String[] args) {
        List<String> patterns = new ArrayList<>(List.of(FIXED.strip().split("\\s")));
        Random random = new Random(Long.parseLong(args[0]));
        for (int left = Integer.parseInt(args[1]); left > 0; left--) {
            StringBuilder pattern = new StringBuilder();
            for (int tokens = 1 + random.nextInt(6); tokens > 0; tokens--) {
                pattern.append(TOKENS[random.nextInt(TOKENS.length)]);
            }
            patterns.add(pattern.toString());
        }

        System.out.println(json(NAMES));
        for (String pattern : patterns) {
            System.out.println("{\"pattern\":" + json(pattern) + ",\"matches\":" + verdict(pattern) + "}");
        }
    }

    static String verdict(String text) {
        try {
            Pattern pattern = Pattern.compile(text);
            return json(NAMES.stream().filter(pattern::matches).toList());
        } catch (PatternSyntaxException invalid) {
            return "null";
        }
    }

    static String json(List<String> texts) {
        return texts.stream().map(Verdicts::json).collect(Collectors.joining(",", "[", "]"));
    }

    static String json(String text) {
        StringBuilder quoted = new StringBuilder("\"");
        for (char c : text.toCharArray()) {
            if (c < ' ' || c > '~') {
                quoted.append(String.format("\\u%04x", (int) c));
            } else {
                quoted.append(c == '\\' || c == '"' ? "\\" : "").append(c);
            }
        }
        return quoted.append('"').toString();
    }
}
