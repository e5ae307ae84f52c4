# The functions of jq 1.6 that `functions.rs` does not define. A definition can use only earlier ones.

def empty: [][];
def not: if . then false else true end;
def error($message): if $message == null then empty else $message | _raise end;
def error: error(.);
def select(condition): if condition then . else empty end;
def map(f): [.[] | f];
def tostring: "\(.)";
def @text: tostring;
def @json: tojson;

def values: select(type != "null");
def nulls: select(type == "null");
def booleans: select(type == "boolean");
def numbers: select(type == "number");
def strings: select(type == "string");
def arrays: select(type == "array");
def objects: select(type == "object");
def iterables: select(type == "array" or type == "object");
def scalars: select(type != "array" and type != "object");
def isnan: type == "number" and . != .;
def isinfinite: . == infinite or . == -infinite;
def pow($base; $power): $base | _power($power);

# Streams. As in jq 1.6, a limit of 0 lets one result pass.
def range($from; $to; $step): if $step == 0 then empty else _range($from; $to; $step) end;
def range($from; $to):
  if [$from, $to | type] == ["number", "number"] then _range($from; $to; 1) else error("the bounds are not numbers") end;
def range($to): range(0; $to);
def limit($count; f): if $count < 0 then f elif $count == 0 then first(f) else _limit($count; f) end;
def last(f): [f][-1];
def nth($index; f): if $index < 0 then error("the index of nth is negative") else last(limit($index + 1; f)) end;
def isempty(f): first((f | false), true);
def until(is_done; next): def loop: if is_done then . else next | loop end; loop;
def while(continues; next): def loop: select(continues) | ., (next | loop); loop;
def recurse(children): def descend: ., (children | descend); descend;
def recurse(children; condition): recurse(children | select(condition));
def recurse: ..;
def any(f; condition): isempty(f | select(condition)) | not;
def any(condition): any(.[]; condition);
def any: any(.[]; .);
def all(f; condition): isempty(f | select(condition | not));
def all(condition): all(.[]; condition);
def all: all(.[]; .);
def IN(candidates): . as $value | any(candidates; . == $value);

# Arrays and objects.
def first: .[0];
def last: .[-1];
def nth($index): .[$index];
def reverse: if length == 0 then [] else _reverse end;
def group_by(key): _group(map([key]));
def sort_by(key): [group_by(key)[][]];
def sort: sort_by(.);
def unique_by(key): [group_by(key)[][0]];
def unique: unique_by(.);
def min_by(key): sort_by(key)[0];
def max_by(key): sort_by(key)[-1];
def min: min_by(.);
def max: max_by(.);
def _flatten($depth): map(if type == "array" and $depth != 0 then _flatten($depth - 1)[] else . end);
def flatten($depth): if $depth < 0 then error("the depth of flatten is negative") else _flatten($depth) end;
def flatten: _flatten(-1);
def keys: keys_unsorted | sort;
def in($container): . as $key | $container | has($key);
def inside($container): . as $part | $container | contains($part);
def getpath($path): if $path | type == "array" then reduce $path[] as $key (.; .[$key]) else error("the path is not an array") end;
def to_entries: . as $container | keys_unsorted | map({key: ., value: $container[.]});
def from_entries:
  def name: .key // .Key // .name // .Name;
  def value: if has("value") then .value else .Value end;
  [{}, (.[] | {(name): value})] | add;
def with_entries(f): [to_entries[] | f] | from_entries;

# Strings.
def ltrimstr($start): if try startswith($start) catch false then .[$start | length:] else . end;
def rtrimstr($end): if try endswith($end) catch false then .[:length - ($end | length)] else . end;
def join($separator):
  def text: if type == "boolean" or type == "number" then tojson else . end;
  [""] + [.[] | $separator, text][1:] | add;
def indices($part):
  if type == "array" then .[$part | if type == "array" then . else [.] end]
  elif type == "string" and ($part | type) == "string" then _byte_offsets($part)
  else .[$part] end;
def index($part): indices($part)[0];
def rindex($part): indices($part)[-1:][0];

# Regular expressions. One argument is the pattern, or an array of the pattern and the flags.
def _pattern_and_flags: if type == "array" then . else [.] end;
def test($pattern; $flags): _test($pattern; $flags);
def test($both): ($both | _pattern_and_flags) as [$pattern, $flags] | _test($pattern; $flags);
def match($pattern; $flags): _matches($pattern; $flags)[];
def match($both): ($both | _pattern_and_flags) as [$pattern, $flags] | match($pattern; $flags);
def _named_groups: [{}, (.captures[] | select(.name) | {(.name): .string})] | add;
def capture($pattern; $flags): match($pattern; $flags) | _named_groups;
def capture($both): match($both) | _named_groups;
def scan($pattern): match($pattern; "g") | if .captures == [] then .string else [.captures[].string] end;
def splits($pattern; $flags):
  [0, (match($pattern; "g" + $flags) | .offset, .offset + .length), length] as $bounds
  | range(0; $bounds | length; 2) as $at
  | .[$bounds[$at]:$bounds[$at + 1]];
def splits($pattern): splits($pattern; null);
def split($pattern; $flags): [splits($pattern; $flags)];
def sub($pattern; replacement; $flags): _replace($pattern; $flags; replacement);
def sub($pattern; replacement): _replace($pattern; null; replacement);
def gsub($pattern; replacement; $flags): _replace($pattern; $flags + "g"; replacement);
def gsub($pattern; replacement): _replace($pattern; "g"; replacement);

# Times. The local time zone is UTC.
def localtime: gmtime;
def strflocaltime($format): strftime($format);
def todate: strftime("%Y-%m-%dT%H:%M:%SZ");
def todateiso8601: todate;
def fromdateiso8601: fromdate;
