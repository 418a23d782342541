//! The templates of each family of commands, in the notation of `generator`.

/// A key of each type, so that there are wrong ones.
pub const FILL: &str =
    "set STR V; rpush LIST V...; sadd SET M...; hset HASH M,V...; zadd ZSET SCORE,M...
    xadd STREAM NEWID M V";

pub const STRINGS: &str = "
    set STR V|V|LONG nx|xx|ifeq,V? get? keepttl|exat,AT|pxat,PAT?
    get|getdel|strlen|incr|decr|pexpiretime STR
    setnx|getset|append STR V|V|LONG; mset|msetnx STR,V..; mget KEY..; incrby|decrby STR I
    getrange|substr STR I|OFFSET I|OFFSET; setrange STR OFFSET V|V|LONG
    set STR N ifeq,N?; delifeq STR N; msetex 1,STR,V|2,KEY,V,STR,V nx|xx? keepttl|pxat,PAT?
    getex STR persist|exat,AT|pxat,PAT?
    !incrbyfloat NUM|NUM|LIST F|F|I|x|inf|1e2; !mset a TEXT b TEXT
    !lcs a b|b|c|LIST len? idx? minmatchlen,N|minmatchlen,I? withmatchlen?";

pub const KEYS: &str = "
    set STR V|LONG; rpush LIST V...; sadd SET M...; hset HASH M,V...; zadd ZSET SCORE,M...
    del|unlink|exists|touch KEY..; type|persist|ttl|pttl|expiretime|pexpiretime KEY; keys GLOB
    dbsize
    rename|renamenx KEY KEY; copy KEY KEY db,0|db,1? replace?; move KEY 0|1|1; swapdb 0|1 0|1
    expireat KEY AT|AT|I nx|xx|gt|lt? xx|gt?; pexpireat KEY PAT nx|xx|gt|lt?
    expiretime|pexpiretime KEY
    !expire|pexpire KEY 9000000|9000000|0|-1|x|9223372036854775807|-9223372036854775808 nx|xx?
    !setex|psetex STR 9000000|0|9223372036854775807 V; !set,STR,V|getex,STR ex|px 9000000|9000000|-1
    !scan 0 count 1000 match,GLOB? type,zset|type,string?; xadd STREAM NEWID M V";

pub const LISTS: &str = "
    lpush|rpush LIST V...; lpush|rpush|lpushx|rpushx LIST V...; lpop|rpop LIST N|COUNT?; llen LIST
    lindex LIST I; lrange|lrange|ltrim LIST I I; lset LIST I V|LONG; linsert LIST before|after V V
    lrem LIST I|0 V; lpos LIST V rank,I|rank,-1? count,N? maxlen,COUNT?; blpop|brpop LIST.. 0|0.5
    lmove LIST LIST left|right left|right; blmove LIST LIST left|right left|right 1
    rpoplpush LIST LIST
    brpoplpush LIST LIST 0; lmpop|blmpop,0 1,LIST|2,LIST,LIST left|right count,COUNT?";

pub const SETS: &str = "
    sadd SET M...; sadd SET I|V...; srem|smismember SET M...; sismember SET M; scard|smembers SET
    smove SET SET M; sinter|sunion|sdiff SET..; sinterstore|sunionstore|sdiffstore SET SET..
    sintercard 1,SET|2,SET,SET limit,N?; !spop|srandmember SET|KEY 0|100000|x
    !sscan SET 0 count 100000 match,GLOB?; !sadd one x; !spop one N?; !srandmember one I?";

pub const HASHES: &str = "
    hset|hmset HASH M,V...; hsetnx HASH M V|LONG; hget|hexists|hstrlen HASH M; hmget|hdel HASH M...
    hgetall|hkeys|hvals|hlen HASH; hincrby HASH M I; !hincrbyfloat NUM|NUM|LIST N F|F|I|x|inf
    hsetex HASH nx|xx? fnx|fxx? keepttl|exat,AT|pxat,PAT|pxat,1? fields 1,M,V|2,M,V,M,V
    hgetex HASH persist|exat,AT|pxat,PAT|exat,1? fields 2 M M; hgetdel HASH fields 1,M|2,M,M
    hpexpireat HASH PAT|PAT|1 nx|xx|gt|lt? fields 2 M M; !hscan one 0 novalues
    hpersist|hpexpiretime HASH fields 2 M M
    !hscan HASH 0 count 100000 match,GLOB?; !hset one x V; !hrandfield one|none I|I,withvalues?";

pub const SORTED_SETS: &str = "
    zadd ZSET SCORE,M...; zadd ZSET nx|xx? gt|lt? ch? SCORE,M...
    zadd ZSET nx|xx|gt|lt? incr SCORE M
    zincrby ZSET SCORE M; zrem|zmscore ZSET M...; zscore ZSET M; zcard ZSET
    zrank|zrevrank ZSET M withscore?; !zscan one 0 noscores
    zcount|zcount|zremrangebyscore ZSET BOUND BOUND; zremrangebyrank ZSET I I
    zrange|zrevrange|zrangestore,ZSET ZSET I I rev? withscores?
    zrange|zrangestore,ZSET ZSET BOUND BOUND byscore rev? limit,N,I? withscores?
    zrangebyscore|zrevrangebyscore ZSET BOUND BOUND withscores? limit,I,I?
    zpopmin|zpopmax ZSET N|COUNT?; bzpopmin|bzpopmax ZSET.. 0
    zmpop|bzmpop,1 2 ZSET ZSET min|max count,COUNT?
    zunion|zinter 3 ZSET ZSET ZSET|SET weights,SCORE,I,F? aggregate,min|aggregate,max? withscores?
    zunionstore|zinterstore ZSET 2 ZSET ZSET|SET weights,SCORE,I? aggregate,sum|aggregate,max?
    zdiff|zdiffstore,ZSET 2 ZSET|SET ZSET withscores?; zintercard 2 ZSET ZSET|SET limit,N?
    !zadd LEX 0,M...; !zlexcount|zlexcount|zremrangebylex LEX EDGE|EDGE|-|+|x EDGE|EDGE|+|-
    !zrangebylex|zrevrangebylex LEX EDGE|-|+ EDGE|-|+ limit,N,I?
    !zscan LEX 0 count 100000 match,GLOB?
    !zrange|zrangestore,LEX LEX EDGE|- EDGE|+ bylex rev? limit,N,N|withscores?
    !zadd one SCORE x; !zrandmember one|none I|I,withscores?";

pub const GEO: &str = "
    !geoadd GEO nx|xx? ch? LON,LAT,M...; geoadd other nx? xx? LON LAT M
    !geopos|geohash GEO|GEO|LIST M..
    !geodist GEO M M m|km|ft|mi|x?; !zrange out 0 -1
    georadius|georadius_ro GEO LON LAT FAR km|mi withdist? withcoord? withhash? asc|desc \
        count,COUNT?
    georadiusbymember|georadiusbymember_ro GEO M FAR km asc|desc withdist|store,out|any?
    !geosearch GEO frommember,M|fromlonlat,LON,LAT byradius,FAR|bybox,FAR,FAR km \
        asc|desc|count,N withdist?
    !geosearch GEO bypolygon 4 LON LAT LON LAT LON LAT LON LAT asc withdist?
    geosearchstore out GEO frommember,M|fromlonlat,LON,LAT byradius,FAR|bybox,FAR,FAR km count,COUNT? storedist?";

pub const SORTING: &str = "
    !rpush l N|N|F...; !sadd s N|I...; !zadd z SCORE,N..; !set WEIGHT F; !hset WEIGHT f F
    !del WEIGHT|l|s|z
    sort|sort_ro l|s|z by,w*|by,w*->f? limit,I,I? get,#? get,w*|get,w*->f|get,w*->|get,x? \
        asc|desc? store,out?
    sort KEY alpha limit,N,I? desc? store,out?; !sort l|z by nosort desc? limit,I,I?; !sort KEY
    !sort s by nosort desc? store out; !sort l by w* alpha get w* desc?; lrange out 0 -1";

pub const BITS: &str = "
    set STR V|LONG; setbit STR BIT 0|1; getbit STR BIT
    bitcount STR I|I,I|I,I,bit|N,OFFSET,byte|BIT,BIT,bit?
    bitpos STR 0|1 I|I,I|I,I,bit|BIT,BIT,bit?; bitop and|or|xor|not STR STR..; get|del STR
    bitfield STR overflow,sat|overflow,fail|overflow,wrap? \
        get,FIELD,BIT|set,FIELD,BIT,I|incrby,FIELD,#1,I..
    bitfield_ro STR get,FIELD,BIT..";

pub const HYPERLOGLOG: &str = "
    !pfadd HLL|HLL|HLL|KEY M|BIT...; !pfadd|del HLL; !pfcount HLL.. KEY?; !pfmerge HLL HLL? HLL|KEY?";

pub const STREAMS: &str = "
    !xadd STREAM NEWID M,V..; !xadd STREAM NEWID M,V...; !xadd STREAM NEWID M V; xlen STREAM
    xdel STREAM ID..
    xadd STREAM nomkstream? maxlen,COUNT|minid,ID? NEWID M V; xtrim STREAM maxlen,COUNT|minid,=,ID
    xrange STREAM ID|-|(3 ID|+|(9-1 count,N?; xrevrange STREAM ID|+ ID|- count,N?
    xread count,N? block,0? streams STREAM,ID|STREAM,$|STREAM,STREAM,ID,ID
    xgroup create STREAM GROUP ID|0|$ mkstream? entriesread,N?
    xgroup setid STREAM GROUP ID|$ entriesread,N?
    xgroup createconsumer|delconsumer STREAM GROUP WHO; xgroup destroy STREAM h
    xack STREAM GROUP ID..
    xreadgroup group GROUP WHO count,N? noack? streams STREAM >|>|ID; xpending STREAM GROUP
    xreadgroup group g WHO streams STREAM >|0; xpending STREAM GROUP ID|- ID|+ COUNT WHO?
    xclaim STREAM GROUP WHO 0|0|9000000 ID.. retrycount,N? force? justid? lastid,ID?
    xautoclaim STREAM GROUP WHO 0|0|9000000 ID|- count,COUNT? justid?; xinfo consumers STREAM GROUP
    xinfo groups|stream STREAM; xinfo stream STREAM full count,N?
    xsetid STREAM ID entriesadded,FAR? maxdeletedid,ID?";

/// What Valkey does not have, or answers in its own way.
const UNCOMPARED: &str = "
    xdelex,STREAM|xackdel,STREAM,g delref|acked? ids 2 ID ID; xread streams STREAM +
    xtrim STREAM maxlen,N|minid,~,ID delref|acked; xnack STREAM g silent|fatal ids 1 ID force?
    bitop diff|diff1|andor|one STR STR..; delex STR ifne|ifdeq V
    hexpire|hpexpire|hexpireat|hpexpireat HASH FAR|AT|PAT nx|xx|gt|lt? fields 2 M M
    set STR V fence N px,FAR?
    httl|hpttl|hexpiretime|hpexpiretime|hpersist HASH fields 1 M; pexpire KEY FAR
    memory usage KEY samples N
    dump KEY; restore KEY N V replace? absttl? idletime,N?; xadd STREAM maxlen ~ N limit N * M V
    xclaim STREAM g WHO 0 ID idle,FAR|time,PAT force; setrange HLL N|FAR V; geopos|geohash ZSET M..
    georadiusbymember ZSET M FAR km count 2 any; zrangebylex ZSET EDGE EDGE";

pub const ALL: [&str; 12] = [
    STRINGS,
    KEYS,
    LISTS,
    SETS,
    HASHES,
    SORTED_SETS,
    GEO,
    SORTING,
    BITS,
    HYPERLOGLOG,
    STREAMS,
    UNCOMPARED,
];
