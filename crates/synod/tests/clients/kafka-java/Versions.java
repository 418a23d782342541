// Compares a broker's request versions with those of the Kafka release on the class path. It then sends
// each version as Kafka's own schema encodes it, and requires a response that Kafka decodes entirely.
//
// Usage: java Versions.java BROKER

import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.message.ApiVersionsResponseData;
import org.apache.kafka.common.message.MetadataResponseData;
import org.apache.kafka.common.message.RequestHeaderData;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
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
        for (var served : ((ApiVersionsResponseData) call(ApiKeys.API_VERSIONS, (short) 0)).apiKeys()) {
            ApiKeys api = ApiKeys.forId(served.apiKey());
            short oldest = api.oldestVersion(), latest = api.latestVersion(false);
            if (served.minVersion() > oldest || served.maxVersion() < latest) {
                throw new AssertionError(api + " has versions " + oldest + " to " + latest + ": " + served);
            }
            for (short version = oldest; version <= latest; version++) {
                // This creates the topic again after a request that has deleted it.
                topicId = Uuid.ZERO_UUID;
                topicId = ((MetadataResponseData) call(ApiKeys.METADATA, (short) 12)).topics().find(TOPIC).topicId();
                String response = call(api, version).toString();
                // A broker that misreads a request does not return its topic.
                boolean hasTopic = response.contains("'" + TOPIC + "'") || response.contains(topicId.toString());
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

    static ApiMessage call(ApiKeys api, short version) throws IOException {
        RequestHeaderData header = new RequestHeaderData().setRequestApiKey(api.id).setRequestApiVersion(version);
        ByteBuffer request = ByteBuffer.allocate(1 << 16);
        write(header, api.requestHeaderVersion(version), request);
        if (api == ApiKeys.DESCRIBE_TOPIC_PARTITIONS) {
            // Its cursor is a nullable struct, which the schemas of Kafka 3.9 cannot encode.
            write(api.messageType.newRequest(), version, request);
        } else {
            ((Struct) sample(api.messageType.requestSchemas()[version], "")).writeTo(request);
        }
        String[] address = broker.split(":");
        try (Socket socket = new Socket(address[0], Integer.parseInt(address[1]))) {
            socket.setTcpNoDelay(true);
            DataOutputStream out = new DataOutputStream(socket.getOutputStream());
            out.writeInt(request.position());
            out.write(request.array(), 0, request.position());
            DataInputStream in = new DataInputStream(socket.getInputStream());
            ByteBuffer response = ByteBuffer.wrap(in.readNBytes(in.readInt()));
            ResponseHeader.parse(response, api.responseHeaderVersion(version));
            ApiMessage decoded = api.messageType.newResponse();
            decoded.read(new ByteBufferAccessor(response), version);
            if (response.hasRemaining()) {
                throw new IOException(response.remaining() + " bytes follow " + decoded);
            }
            return decoded;
        } catch (IOException | RuntimeException error) {
            throw new AssertionError(api + " " + version, error);
        }
    }

    static void write(ApiMessage message, short version, ByteBuffer buffer) {
        ObjectSerializationCache cache = new ObjectSerializationCache();
        message.size(cache, version);
        message.write(new ByteBufferAccessor(buffer), cache, version);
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
