import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import java.io.ByteArrayOutputStream;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.util.HexFormat;
import java.util.List;
import java.util.UUID;
import org.apache.avro.Conversions;
import org.apache.avro.Schema;
import org.apache.avro.data.TimeConversions;
import org.apache.avro.generic.GenericData;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.io.DecoderFactory;
import org.apache.avro.io.EncoderFactory;
import org.apache.avro.util.TimePeriod;

/**
 * Avro's Java library with its conversions of logical types, as Confluent's serializer for Java uses it.
 * Arguments: SCHEMA VALUE DATA. It fails unless DATA, in hex, is read as VALUE. It prints its own data for VALUE.
 */
public class LogicalTypes {
    public static void main(String[] args) throws Exception {
        GenericData avro = new GenericData();
        List.of(new Conversions.DecimalConversion(), new Conversions.BigDecimalConversion(),
                        new Conversions.UUIDConversion(), new Conversions.DurationConversion(),
                        new TimeConversions.DateConversion(), new TimeConversions.TimeMillisConversion(),
                        new TimeConversions.TimeMicrosConversion(), new TimeConversions.TimestampMillisConversion(),
                        new TimeConversions.TimestampMicrosConversion(), new TimeConversions.TimestampNanosConversion(),
                        new TimeConversions.LocalTimestampMillisConversion(),
                        new TimeConversions.LocalTimestampMicrosConversion(),
                        new TimeConversions.LocalTimestampNanosConversion())
                .forEach(avro::addLogicalTypeConversion);
        Schema schema = new Schema.Parser().parse(args[0]);
        JsonNode value = new ObjectMapper()
                .enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
                .configure(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES, false)
                .readTree(args[1]);
        var data = DecoderFactory.get().binaryDecoder(HexFormat.of().parseHex(args[2]), null);
        var read = (GenericRecord) avro.createDatumReader(schema).read(null, data);
        var record = new GenericData.Record(schema);
        for (Schema.Field field : schema.getFields()) {
            Object expected = toJava(field.schema().getLogicalType().getName(), value.get(field.name()));
            if (!expected.equals(read.get(field.name()))) {
                throw new AssertionError(field.name() + " is " + read.get(field.name()) + " instead of " + expected);
            }
            record.put(field.name(), expected);
        }
        var bytes = new ByteArrayOutputStream();
        avro.createDatumWriter(schema).write(record, EncoderFactory.get().directBinaryEncoder(bytes, null));
        System.out.println(HexFormat.of().formatHex(bytes.toByteArray()));
    }

    static Object toJava(String type, JsonNode value) {
        return switch (type.split("-")[0]) {
            case "decimal", "big" -> value.decimalValue();
            case "uuid" -> UUID.fromString(value.asText());
            case "date" -> LocalDate.parse(value.asText());
            case "time" -> LocalTime.parse(value.asText());
            case "timestamp" -> Instant.parse(value.asText());
            case "local" -> LocalDateTime.parse(value.asText());
            default -> TimePeriod.of(
                    value.get("months").asLong(), value.get("days").asLong(), value.get("milliseconds").asLong());
        };
    }
}
