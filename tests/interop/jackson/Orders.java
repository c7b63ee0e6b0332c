import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigDecimal;
import java.nio.charset.StandardCharsets;
import java.time.Instant;
import java.util.List;

/** Checks that each line of stdin is ORDER. Then prints ORDER, with its time as text and as a number. */
public class Orders {
    public record Line(String itemName, BigDecimal unitPrice) {}

    public record Order(String orderId, long customerId, Instant placedAt, List<Line> orderLines, String giftNote) {}

    static final Order ORDER = new Order("o-17", 9007199254740993L, Instant.parse("2027-01-31T09:00:00.250Z"),
            List.of(new Line("Gr\u00fcntee", new BigDecimal("4.50"))), null);

    public static void main(String[] arguments) throws Exception {
        ObjectMapper mapper = new ObjectMapper().registerModule(new JavaTimeModule());
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line; (line = lines.readLine()) != null; ) {
            Order read = mapper.readValue(line, Order.class);
            if (!read.equals(ORDER)) throw new AssertionError(read);
        }
        System.out.writeBytes(mapper.writer().without(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS).writeValueAsBytes(ORDER));
        System.out.println();
        System.out.writeBytes(mapper.writeValueAsBytes(ORDER));
        System.out.println();
    }
}
