// Compares a broker's request versions with those of the Kafka release on the class path. It then sends
// each version as Kafka's own schema encodes it, and requires a response that the schema decodes entirely.
//
// Usage: java Versions.java BROKER

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.RequestHeaderData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.ObjectSerializationCache;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.common.requests.ResponseHeader;

public class Versions {
    static final String TOPIC = "t";
    static String broker;
    static Uuid topicId = Uuid.ZERO_UUID;

    public static void main(String[] arguments) throws IOException {
        broker = arguments[0];
        for (Object entry : call(ApiKeys.API_VERSIONS, (short) 0).getArray("api_keys")) {
            Struct served = (Struct) entry;
            ApiKeys api = ApiKeys.forId(served.getShort("api_key"));
            short oldest = api.oldestVersion(), latest = api.latestVersion(false);
            if (served.getShort("min_version") > oldest || served.getShort("max_version") < latest) {
                throw new AssertionError(api + " has versions " + oldest + " to " + latest + ": " + served);
            }
            for (short version = oldest; version <= latest; version++) {
                // This creates the topic again after a request that has deleted it.
                topicId = Uuid.ZERO_UUID;
                topicId = ((Struct) call(ApiKeys.METADATA, (short) 12).getArray("topics")[0]).getUuid("topic_id");
                String response = call(api, version).toString();
                // A broker that misreads a request does not return its topic.
                boolean hasTopic = response.contains("=" + TOPIC + ",") || response.contains(topicId.toString());
                if (returnsTopic(api) && !hasTopic) {
                    throw new AssertionError(api + " " + version + " returned " + response);
                }
            }
            System.out.println("passed " + api);
        }
        System.out.println("all held");
    }

    static boolean returnsTopic(ApiKeys api) {
        return switch (api) {
            case PRODUCE, FETCH, LIST_OFFSETS, METADATA, OFFSET_COMMIT, TXN_OFFSET_COMMIT, CREATE_TOPICS,
                DELETE_TOPICS, ADD_PARTITIONS_TO_TXN, DESCRIBE_CONFIGS, WRITE_TXN_MARKERS -> true;
            default -> false;
        };
    }

    static Struct call(ApiKeys api, short version) throws IOException {
        RequestHeaderData header = new RequestHeaderData().setRequestApiKey(api.id).setRequestApiVersion(version);
        ByteBuffer request = ByteBuffer.allocate(1 << 16);
        ObjectSerializationCache cache = new ObjectSerializationCache();
        header.size(cache, api.requestHeaderVersion(version));
        header.write(new ByteBufferAccessor(request), cache, api.requestHeaderVersion(version));
        ((Struct) sample(api.messageType.requestSchemas()[version], "")).writeTo(request);
        String[] address = broker.split(":");
        try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
            socket.setTcpNoDelay(true);
            DataOutputStream out = new DataOutputStream(socket.getOutputStream());
            out.writeInt(request.position());
            out.write(request.array(), 0, request.position());
            DataInputStream in = new DataInputStream(socket.getInputStream());
            ByteBuffer response = ByteBuffer.wrap(in.readNBytes(in.readInt()));
            ResponseHeader.parse(response, api.responseHeaderVersion(version));
            Struct decoded = api.messageType.responseSchemas()[version].read(response);
            if (response.hasRemaining()) {
                throw new IOException(response.remaining() + " bytes follow " + decoded);
            }
            return decoded;
        } catch (IOException | RuntimeException error) {
            throw new AssertionError(api + " " + version, error);
        }
    }

    // Every array has one element, and every string is the topic's name.
    static Object sample(Type type, String name) {
        if (type instanceof Schema schema) {
            Struct struct = new Struct(schema);
            for (BoundField field : schema.fields()) {
                struct.set(field, sample(field.def.type, field.def.name));
            }
            return struct;
        } else if (type instanceof TaggedFields) {
            return new java.util.TreeMap<Integer, Object>();
        } else if (type.isArray()) {
            return new Object[] {sample(type.arrayElementType().get(), name)};
        }
        return switch (type.toString().replaceAll("COMPACT_|NULLABLE_", "")) {
            case "BOOLEAN" -> name.equals("allow_auto_topic_creation");
            case "INT8" -> (byte) 0;
            case "INT16" -> (short) 1;
            case "INT32" -> 0;
            case "INT64" -> 0L;
            case "FLOAT64" -> 0.0;
            case "UUID" -> topicId;
            case "STRING" -> TOPIC;
            case "BYTES" -> ByteBuffer.allocate(0);
            case "RECORDS" -> type.isNullable() ? null : ByteBuffer.allocate(0);
            default -> throw new AssertionError(type);
        };
    }
}
