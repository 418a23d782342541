// Lettuce with Sentinels, or with its client-side cache. How it is called is in redis_clients.rs.

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisException;
import io.lettuce.core.TrackingArgs;
import io.lettuce.core.support.caching.CacheAccessor;
import io.lettuce.core.support.caching.ClientSideCaching;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

public class Client {
  interface Round {
    void run(String number) throws InterruptedException;
  }

  static Path stop;

  public static void main(String[] arguments) throws Exception {
    String[] ports = arguments[0].split(",");
    stop = Path.of(arguments[3]);
    if (arguments[1].equals("sentinel")) {
      writeThroughSentinels(ports);
    } else {
      cacheReads(ports);
    }
    System.out.println("all held");
    System.exit(0);
  }

  static void writeThroughSentinels(String[] ports) throws Exception {
    String uri = "redis-sentinel://127.0.0.1:" + String.join(",127.0.0.1:", ports) + "#mymaster";
    var redis = RedisClient.create(uri).connect().sync();
    var acknowledged = new HashMap<String, Long>();
    rounds(number -> acknowledged.put(number, redis.rpush("lettuce:log", number)));
    var log = redis.lrange("lettuce:log", 0, -1);
    acknowledged.forEach((number, length) -> check(log.get(length.intValue() - 1).equals(number), "a write was lost"));
  }

  static void cacheReads(String[] ports) throws Exception {
    var connection = RedisClient.create("redis://127.0.0.1:" + ports[0]).connect();
    var writer = RedisClient.create("redis://127.0.0.1:" + ports[1]).connect().sync();
    var cache = new ConcurrentHashMap<String, String>();
    var reader = ClientSideCaching.enable(CacheAccessor.forMap(cache), connection, TrackingArgs.Builder.enabled());
    var hasCached = new AtomicBoolean();
    rounds(number -> {
      String key = "lettuce:" + number;
      connection.sync().set(key, "old");
      reader.get(key);
      if (cache.containsKey(key)) hasCached.set(true);
      writer.set(key, "new");
      while (!reader.get(key).equals("new")) Thread.sleep(10);
    });
    check(hasCached.get(), "nothing was cached");
  }

  static void rounds(Round round) throws Exception {
    for (int number = 1; !Files.exists(stop); number++) {
      check(number < 10_000, "nobody has told it to stop");
      try {
        round.run(Integer.toString(number));
        System.out.println("round ");
      } catch (RedisException error) {
        System.err.println("ignored: " + error);
      }
      Thread.sleep(30);
    }
  }

  static void check(boolean holds, String failure) {
    if (!holds) throw new AssertionError(failure);
  }
}
