//! Every Redis command, on two partitions. `synod-keyspace` tests many more combinations of
//! numbers, but without a real storage engine, a connection or the commands that a node answers.

use bytes::Bytes;
use synod_resp::commands::{self, BLOCKS, Spec};
use synod_resp::encode_request;
use synod_testkit::succeed;

use super::target::{Answer, Target, templates};
use super::template::variants;

/// A key of each type. Commands are separated by `;`.
const FILL: &str = "flushall ; set string 1 ; hset hash 1 1 ; rpush list 1 1 ; sadd set 1 ; \
    zadd zset 1 1 ; xadd stream 1 1 1 ; xgroup create stream 1 0";

/// What commands with their least number of arguments do not reach. Settings come last, because
/// they can make the node reject writes.
const TEMPLATES: &str = "
set <w:k> <w:v> px <n:100000>
mset <w:a> <w:v> <w:b> <w:v>
hset <w:hash> <w:f> <w:v> ; hpexpire hash <n:100000> fields 1 <w:f>
xadd <w:stream> maxlen <n:10> * <w:f> <w:v>
xgroup create stream <w:g> 0 ; xreadgroup group <w:1> <w:consumer> count <n:1> streams stream 0
?xread block <n:1> streams <w:missing> $
?blpop <w:missing> <n:0.01>
geoadd <w:geo> <n:1> <n:1> <w:m> ; geosearch geo fromlonlat 1 1 byradius <n:1> km
sort list by <w:w>* get <w:w>* limit <n:0> <n:1> store <w:sorted>
scan <n:0> match <w:*> count <n:10> type <w:string>
watch <w:k> ; multi ; set <w:a> v ; set <w:b> v ; exec
eval return(redis.call('set',ARGV[1]..ARGV[1],ARGV[2])) 0 <w:k> <w:v>
eval return(redis.call('rpush',KEYS[1],ARGV[1])) <n:1> <w:list> <w:v>
subscribe <w:channel> ; psubscribe <w:pattern>
hello <n:3> setname <w:name> ; client setinfo lib-name <w:name> ; client list
acl setuser <w:ann> on +@all ~<w:k>* ; acl list
synod.lock <w:semaphore> <n:30> permits <n:1000> take <n:1>
synod.add <w:counter> <n:1> once <w:request>
synod.id count <n:2>
synod.submit <w:q> <w:p> delay <n:0> priority <n:1> attempts <n:1>
client tracking on bcast prefix <w:p> ; set <w:p> v
client tracking on ; get <w:k> ; slowlog get <n:1>
config set maxmemory-policy <w:allkeys-lfu> maxmemory-samples <n:5> slowlog-max-len <n:5>
config set notify-keyspace-events <w:KEA> ; set <w:k> v
config set stream-node-max-entries <n:1> ; xadd stream maxlen ~ 1 * f v
config set maxmemory <n:1000>gb ; set k v
config set min-replicas-to-write <n:0> ; set k v
";

#[test]
fn no_redis_command_harms_a_node() {
    let mut target = Target::start();
    let redis = target.redis();
    succeed(&["table", "create", "redis", "--slots", "2", "--endpoints", &target.client()]);
    for spec in commands::all() {
        let waits = spec.is(BLOCKS) || spec.name == "wait";
        let answer = if waits { Answer::Optional } else { Answer::Required };
        if spec.keys != commands::Keys::None {
            target.exchange(&redis, &encode(FILL), Answer::Required);
        }
        for variant in variants(&shortest_template(spec), &mut target.rng) {
            target.exchange(&redis, &encode(&variant.text), answer);
            target.check(&variant.description);
        }
    }
    target.exchange(&redis, &encode(FILL), Answer::Required);
    for (answer, template) in templates(TEMPLATES) {
        for (index, variant) in variants(&template, &mut target.rng).iter().enumerate() {
            let replies = target.exchange(&redis, &encode(&variant.text), answer);
            target.check(&variant.description);
            if index == 0 && replies.contains("-ERR") {
                target.fail(format!("the ordinary {template} got {replies:.200}"));
            }
        }
    }
    let reset = "config set maxmemory 0 min-replicas-to-write 0 ; set kept yes";
    target.exchange(&redis, &encode(reset), Answer::Required);
    target.restart();
    let replies = target.exchange(&redis, &encode("get kept ; keys *"), Answer::Required);
    assert!(replies.starts_with("$3\r\nyes\r\n*"), "{replies:.200}");
    target.finish();
}

/// The commands, and `QUIT`, after which the node closes the connection.
pub fn encode(commands: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands.split(" ; ").chain(["quit"]) {
        encode_request(&Vec::from_iter(command.split(' ')), &mut bytes);
    }
    bytes
}

/// The command with as few arguments as it takes. Its keys have the type that it works on.
fn shortest_template(spec: &Spec) -> String {
    let mut words = Vec::from_iter(spec.name.split('|').map(Bytes::from));
    let name_words = words.len();
    words.resize(name_words.max(spec.arity.unsigned_abs() as usize), Bytes::from("1"));
    let key = match spec.name.as_bytes() {
        [b'h', ..] => "hash",
        [b'x', ..] => "stream",
        [b'z', ..] | [b'b', b'z', ..] | [b'g', b'e', b'o', ..] => "zset",
        [b'l', ..] | [b'r', b'p', ..] | [b'b', b'l' | b'r', ..] | [b's', b'o', ..] => "list",
        [b's', second, ..] if !b"et".contains(second) => "set",
        _ => "string",
    };
    let holes = words[name_words..].iter().map(|word| {
        let is_key = spec.keys_in(&words).any(|other| std::ptr::eq(other, word));
        format!(" <w:{}>", if is_key { key } else { "1" })
    });
    spec.name.replace('|', " ") + &String::from_iter(holes)
}
