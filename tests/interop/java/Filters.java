import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.rocketmq.common.message.MessageDecoder;
import org.apache.rocketmq.filter.SqlFilter;
import org.apache.rocketmq.filter.expression.*;

/** Runs the SQL92 filter of Apache's broker without a broker. Texts come as hex digits of their UTF-8. */
class Filters {
    record Row(Map<String, Object> keyValues) implements EvaluationContext {
        public Object get(String name) { return keyValues.get(name); }
    }

    static String decoded(String hex) {
        return new String(HexFormat.of().parseHex(hex), StandardCharsets.UTF_8);
    }

    /** evaluate expressions=A,B rows=X,Y: for each expression "refused", or 1, 0 or E (failed) for each row of properties. */
    static Object evaluate(Map<String, String> opt) {
        List<Row> rows = new ArrayList<>();
        for (String hex : opt.get("rows").split(",", -1)) {
            rows.add(new Row(new HashMap<>(MessageDecoder.string2messageProperties(decoded(hex)))));
        }
        List<String> answers = new ArrayList<>();
        for (String hex : opt.get("expressions").split(",", -1)) {
            try {
                Expression compiled = new SqlFilter().compile(decoded(hex));
                StringBuilder answer = new StringBuilder();
                for (Row row : rows) answer.append(verdict(compiled, row));
                answers.add(answer.toString());
            } catch (MQFilterException e) {
                answers.add("refused");
            }
        }
        return answers;
    }

    static char verdict(Expression compiled, Row row) {
        try {
            return Boolean.TRUE.equals(compiled.evaluate(row)) ? '1' : '0';
        } catch (Exception e) { // the broker skips such a message
            return 'E';
        }
    }
}
