package fsm_test

import (
	"fmt"
	"slices"
	"strings"
)

// ruleScenarios are what TestWritePinnedRules has a release decide. A change here has no effect
// until a release writes its fixture. A scenario is a list of steps, separated by semicolons:
//
//	COMMIT ttl_us:5    an entry with one command, in protobuf's text format
//	RESERVE & CANCEL   an entry with two commands
//	9 times CANCEL     nine commands, in which # counts from 0, and ##### does so with five digits
//	large CANCEL       an entry that the fixture stores as this text, and that moves no clock
//	slow               as the first step: only ONCED_LONG=1 replays this log
//	at 10s             sets both clocks to so long after the start
//	jump 10s           moves log time, but not lease time
//	restore            a restore with a hold, or without one if "open" follows
//
// [a|b] makes one log with a and one with b. ~ makes three: a microsecond less, the exact time, and
// a microsecond more. <10s> and <start+10s> become microseconds. Unless a command says otherwise, it
// has the namespace "default", the attempt "a", and the key and fencing token of the latest claim.
// The first key is "k". In the field redacted, "9 bytes" stands for a text of that length.
var ruleScenarios = slices.Concat(
	keyScenarios, redriveScenarios, fingerprintScenarios, expiryScenarios, keptKeyScenarios, holdScenarios,
	quotaScenarios, namespaceScenarios, clusterScenarios, limitScenarios,
)

// putScenarioPolicy comes before each scenario. With its margin, the lease ends after 1001ms.
const putScenarioPolicy = `NAMESPACE_PUT policy{lease_us:<1s> ttl_us:<10s> retention_us:<10s> birth_lead_us:<2s>}`

// Commands, to which a scenario may add fields.
const (
	retry          = ` RESERVE attempt_id:"b" `
	claimEffect    = ` RESERVE redrive_for_us:<30s> `
	retryEffect    = retry + `redrive_for_us:<30s> `
	claimTrade     = ` RESERVE fingerprint:"f" `
	commit         = ` COMMIT outcome_digest:"the first outcome" has_response:true response:"123" `
	notApplied     = ` RESOLVE verdict:VERDICT_NOT_APPLIED `
	importAnything = ` SETTLE settlements{key:"k" verdict:VERDICT_[COMMITTED|FAILED]} `
)

// Steps.
const (
	rerun       = `NAMESPACE_PUT policy{rerun_on_lease_expiry:true rerun_on_expired:true};`
	noRerun     = `NAMESPACE_PUT policy{rerun_on_lease_expiry:false rerun_on_expired:false};`
	keepForever = `NAMESPACE_PUT policy{keep_forever:true};`
	changeRule  = `NAMESPACE_PUT policy{caller:"new"};`
	redriven    = claimEffect + `; at 2s;` + retryEffect + `;`

	anyEnd = `[|DOUBT|` + commit + `|FAIL|RELEASE|RELEASE; CANCEL];`

	anyState = `[|CANCEL|RESERVE;` + anyEnd + `|RESERVE; [at 2s|RELEASE unbound:true|at 2s;` + notApplied + `|RELEASE;` + retry + `]
		|[|` + rerun + `] RESERVE;` + commit + `; at 15s
		|` + rerun + `RESERVE; [DOUBT|at 2s]
		|` + claimEffect + `; [at 2s|RELEASE|RELEASE unbound:true|at 2s;` + notApplied + `all_attempts:true]
		|` + redriven + `[|at 4s|at 4s;` + notApplied + `all_attempts:true]
		|` + keepForever + `RESERVE; [` + commit + `|RELEASE; CANCEL]; at 20s; SWEEP];`
)

var keyScenarios = []string{
	// Each call in each state.
	anyState + `[RESERVE attempt_id:["a"|"c"] [|request_digest:"other"|redrive_for_us:<30s>]
		|` + commit + `|COMMIT|FAIL [|all_attempts:true]|RELEASE|EXTEND|DOUBT reason:"cut"|CANCEL|REDACT|ABANDON attempt_id:["a"|"b"]
		|RESOLVE verdict:VERDICT_[COMMITTED|FAILED] actor:"ann" reason:"seen"
		|` + notApplied + `[sure:true|[|all_attempts:true] [|unbound:true]]]`,

	// Calls that are malformed, late, or for another version or claim.
	`[CANCEL|RESERVE; at 2s]; [RESERVE|ABANDON|COMMIT|CANCEL] [attempt_id:""|key:""|fingerprint:"f" [|key:"k"]|namespace:"none"|token:[0|1]]`,
	`RESERVE; at 2s; RESOLVE`,
	`[RESERVE|NAMESPACE_HOLD] not_after_us:<start~>`,
	`RESERVE; at 2s; [COMMIT|RELEASE|EXTEND|DOUBT|` + notApplied + `] expected_version:[1|2]`,
	claimEffect + `; RELEASE; [CANCEL|` + notApplied + `[all_attempts:true|unbound:true]] expected_version:[1|2]`,
	claimEffect + `; RELEASE; RESOLVE verdict:VERDICT_COMMITTED [all_attempts:true|unbound:true]`,

	// Leases and ttls, and the policies of the claim and of the present.
	`[|` + rerun + `] RESERVE; [|DOUBT]; at 1001ms~; [` + retry + `|` + notApplied + `|CANCEL]`,
	`[|` + rerun + `] RESERVE; [|COMMIT|RELEASE];[` + rerun + `|` + noRerun + `] at 15s; [` + retry + `|CANCEL|at 30s; SWEEP]`,
	`[|` + rerun + `] RESERVE;` + commit + `; at 10s~; [` + retry + `|CANCEL|` + commit + `]`,
	`RESERVE [lease_us|ttl_us]:<[0s|1ms|1h|8760h]~>; COMMIT [|ttl_us:<5s>]`,
	`RESERVE; [|jump 5s|at 50ms|at 700ms]; [EXTEND|RESERVE|` + retry + `] lease_us:<1s~>`,
	`at 5s; RESERVE; at 4s; RESERVE key:"other"`,

	// What a claim keeps of earlier ones.
	rerun + `RESERVE correlation_id:"first" probe:"url"; [RELEASE|at 2s];` + retry + `; [RELEASE|at 4s|at 4s;` + notApplied + `|COMMIT; at 15s];
		RESERVE attempt_id:["a"|"b"|"c"] [|operation:"other"]`,
	`RESERVE sent_key:"one" probe:"url" holder:"host" traceparent:"span" redrive_for_us:<30s>; at 2s;` +
		retryEffect + `[|sent_key:"two" probe:"url"]; DOUBT reason:"cut"; COMMIT`,
	rerun + `RESERVE attempt_id:"0"; at 2s; RESERVE attempt_id:"1"; at 4s; RESERVE attempt_id:"2"; at 6s; RESERVE attempt_id:"3";
		at 8s; RESERVE attempt_id:"4"; at 10s; RESERVE attempt_id:"5"; at 12s; RESERVE attempt_id:"6"; at 14s; RESERVE attempt_id:"7";
		at 16s; RESERVE attempt_id:"8"; at 18s; RESERVE attempt_id:"9"; at 20s; RESERVE attempt_id:["0"|"1"]`,

	// Outcomes, their repeats and their replays.
	`NAMESPACE_PUT policy{max_response_bytes:3}; RESERVE; COMMIT redacted:"/secret" [|has_response:true]
		[response:"123"|response:"1234" [|encryption_key:1 clear_size:[3|4]]|response_omitted:true]; [|LEVEL level:4]; REDACT`,
	`RESERVE;` + commit + `; RESOLVE verdict:VERDICT_COMMITTED [has_response:true|response_omitted:true|error_code:"no"]
		[|outcome_digest:"the first outcome"]`,
	`RESERVE; at 2s; RESOLVE verdict:VERDICT_FAILED error_code:"no" [|credential:"ops"] [|unbound:true]`,
	`NAMESPACE_PUT policy{reject_duplicates:[false|true]}; RESERVE;` + commit + `;` +
		retry + `[|credential_digest:"other"|operation:"other" [|request_digest:"other"]]`,
	`RESERVE; [|COMMIT]; at 1s; 2 times REPLAYS replays{node_id:"n" sequence:1
		counts{namespace:"default" key:["k"|"none"] token:<start[|+1us]> count:[0|2] last_us:<start+[0s|5s]>}}`,
	`REPLAYS replays{node_id:[""|"n"] sequence:[0|1] counts{namespace:"none" count:1}}`,

	// The version of the digests, and a doubt that asks to unbind the key.
	rerun + `RESERVE digest_version:[0|2]; [RELEASE [|unbound:true]|at 2s|COMMIT; at 15s];` + retry + `digest_version:[0|2] [|request_digest:"other"]`,
	`[RESERVE|` + claimEffect + `]; DOUBT unbound:true; [|DOUBT]; at 2s;` + notApplied + `[|all_attempts:true];` + retry + `request_digest:"other"`,

	// Keys under a former caller rule.
	claimEffect + `probe:"one";` + changeRule + `[RELEASE|at 2s];` + retryEffect + `key:"new" former_keys:"k" probe:["one"|"two"]`,
	`RESERVE caller_epoch:[0|1|2]; NAMESPACE_PUT;` + changeRule + `RESERVE key:"new" caller_epoch:[1|2]`,
	rerun + `RESERVE key_born_us:<start>; [|COMMIT|RELEASE];` + changeRule + `[|RESERVE key:"new"; [|RELEASE]]; at 2s;
		[` + retry + `|ABANDON] key:"new" former_keys:"none" former_keys:"k"`,
	rerun + `[RESERVE|` + claimTrade + `] key_born_us:<start>;` + changeRule + `[at 2s;` + retry + `[|fingerprint:"f"]|[|COMMIT]; at 30s; SWEEP]`,
}

var redriveScenarios = []string{
	// The window, for a redrive and for the effect id after a release.
	claimEffect + `; [|RELEASE]; at 29s~;` + retry + `redrive_for_us:<[30s|60s]>`,
	claimEffect + `; [|RELEASE]; at 2s;` + retry + `redrive_for_us:<3s~>`,
	claimEffect + `lease_us:<30s>; DOUBT; at 1001ms; jump -1ms~;` + retryEffect,
	`RESERVE redrive_for_us:<[1us|9000h]>`,
	redriven + `[at 29500ms|at 30s~|jump 27500ms]; [EXTEND|` + retry + `]`,
	claimEffect + `; at 30s; [EXTEND|RESERVE]`,

	// What else forbids them.
	claimEffect + `; [|DOUBT|RELEASE unbound:true]; [|at 2s]; [[restore open|NAMESPACE_HOLD];` + retryEffect + `
		|` + retryEffect + `[credential_digest|operation|request_digest]:"other"]`,
	`NAMESPACE_HOLD; at 5s;` + claimEffect + `key_born_us:<start+5s>; at 7s;` + retryEffect,
	rerun + `[RESERVE|` + claimEffect + `]; at 2s; [` + retry + `|` + retryEffect + `]`,

	// The pause after a doubt, and its limit.
	claimEffect + `; DOUBT; at 1s~;` + retryEffect,
	redriven + `DOUBT; at 4s~;` + claimEffect + `attempt_id:"c"`,
	strings.ReplaceAll(`CLAIM"0"; at 2s; CLAIM"1"; at 4s; CLAIM"2"; at 6s; CLAIM"3"; at 8s; CLAIM"4"; at 10s; CLAIM"5";
		[|at 12s; CLAIM"6"]; DOUBT; CLAIM"7"`, "CLAIM", "RESERVE redrive_for_us:<1h> attempt_id:"),
}

var fingerprintScenarios = []string{
	// Which claims keep their key into the next minute, and for how long.
	`at 50s;` + claimTrade + `ttl_us:<1h> [|redrive_for_us:<1h>];` + anyEnd + `at 80s~;` + retry + `fingerprint:"f"`,
	claimTrade + `; RELEASE; at 60s~;` + retry + `fingerprint:"f"; SWEEP; at 120s;` + claimTrade,

	// The pointer follows the record, also within an entry.
	claimTrade + `; COMMIT; at 20s; SWEEP [;|&]` + claimTrade + `&` + retry + `fingerprint:"f"`,
	rerun + claimTrade + `; [|COMMIT]; at 15s; [CANCEL|[ABANDON|` + retry + `] [|fingerprint:"f"|fingerprint:"g" former_keys:"f"]]; at 60s; SWEEP`,
}

var expiryScenarios = []string{
	// When a record is removed or kept.
	`[|` + rerun + `|` + keepForever + `] RESERVE; [[COMMIT|FAIL|RELEASE; CANCEL]; at 20s~|RELEASE; at 10s~|at 21001ms~]; SWEEP;` + retry,
	claimEffect + `; RELEASE; at 30s~; SWEEP`,
	claimEffect + `;` + anyEnd + keepForever + `at 20s; SWEEP; NAMESPACE_PUT policy{keep_forever:false}; at 60s; SWEEP;` + commit + `encryption_key:1`,

	// The horizon, and creation times. The UUID is of one second after the start.
	`RESERVE [|key_born_us:<start+1s>|key:"01a3185c-53e8-7000-8000-000000000000"]; COMMIT; at 20s; SWEEP;
		[RESERVE|[RESERVE|CANCEL] key:"other" key_born_us:<start+1s~>]`,
	rerun + `RESERVE key_born_us:<start+24h+20s~>; COMMIT;` + noRerun + `at 20s; SWEEP`,
	`[|NAMESPACE_PUT policy{retention_us:<1s>};|` + rerun + `] RESERVE key_born_us:<[0s|start+1s|start+2s|start+8760h]~>`,
	`RESERVE key:"00000000-0000-7000-8000-000000000000"`,
	`CANCEL key_born_us:<start>; at 20s; SWEEP; RESERVE key:"other" key_born_us:<1609459200s~>`,
	`RESERVE ttl_us:<1m>; COMMIT; at 1s; CANCEL key:"other"; at 30s; SWEEP; at 2m; SWEEP`,

	// The limit of a sweep, the order of namespaces, and records that the same entry uses.
	rerun + `NAMESPACE_PUT namespace:"n" policy{preset:"gateway" rerun_on_lease_expiry:true};
		2 times RESERVE key:"r#" & 2 times RESERVE namespace:"n" key:"r#"; [|2 times CANCEL key:"c#" & 2 times CANCEL namespace:"n" key:"c#"];
		at [1m|1h]; [|REDACT key:["c0"|"r0"] &] SWEEP limit:[1|2|3|5]; SWEEP`,
	`NAMESPACE_PUT namespace:"n" policy{preset:"gateway"}; CANCEL & CANCEL namespace:"n"; at 1h; [|TICK|TICK; TICK]; SWEEP limit:1`,
	`[|` + keepForever + `] 257 times CANCEL key:"#"; at 20s; [|REDACT key:"100" &] SWEEP; CANCEL key:"late"; at 40s; SWEEP`,
	`1001 times CANCEL key:"#"; at 20s; SWEEP`,

	// An unused caller rule goes only if the sweep gets to its namespace.
	`RESERVE; RELEASE;` + changeRule + `CANCEL key:"due" &` + retry + `; NAMESPACE_PUT namespace:"n"; 2 times CANCEL namespace:"n" key:"#";
		at 300h; [|TICK|TICK; TICK|TICK; TICK; TICK]; SWEEP limit:1`,

	// The age of audit entries, and of encryption keys.
	`CANCEL; at 2160h~; NAMESPACE_HOLD`,
	`ENCRYPTION_KEY encryption_key:1; RESERVE;` + commit + `encryption_key:1; at 10s~; ENCRYPTION_KEY encryption_key:[0|1|2 [|force:true]];
		REPLAYS replays{node_id:"n" sequence:1 counts{namespace:"default" key:"k" token:<start> count:1}}`,
	`ENCRYPTION_KEY encryption_key:1; RESERVE ttl_us:<10s~>;` + commit + `encryption_key:1; RESERVE key:"l";` + commit + `encryption_key:1`,
	`[|RESERVE; [|COMMIT|RELEASE]];` + retry + `lacks_encryption_key:true`,
}

var keptKeyScenarios = []string{
	// What a new namespace gets.
	`NAMESPACE_PUT namespace:["default"|"n"] policy{keep_forever_if_new:true
		[|keep_forever:false|rerun_on_expired:true|rerun_on_lease_expiry:true|preset:"gateway"]}`,
	`NAMESPACE_PUT namespace:["default"|"n"] policy{max_response_bytes_if_new:[-1|5|1048577] [|max_response_bytes:7]}`,

	// Forgetting one key, and those before a time. The horizon rises with them.
	anyState + `FORGET;` + retry,
	`FORGET [namespace:"none"|key:""|before_us:1]`,
	keepForever + `RESERVE; COMMIT; at 20s~; FORGET`,
	keepForever + `RESERVE [|key_born_us:<start+1s>]; COMMIT; at [20s|48h]; [|SWEEP]; FORGET; RESERVE key:"other" key_born_us:<start+[1s|10s|24h]~>`,
	keepForever + `3 times CANCEL key:"#"; at 20s; [|SWEEP]; FORGET key:"" before_us:<start~> [|from_key:"1"] limit:[0|2]`,
	keepForever + `2 times CANCEL key:"#"; at 20s; FORGET key:"" before_us:<start+1s> limit:1;
		at 80s~; FORGET key:"" before_us:<start+[1s|2s]> [|actor:"ann"|reason:"why"|credential:"ops"]`,

	// Kept keys and quotas, also if they were kept at a lower level.
	keepForever + `3 times CANCEL key:"#"; at 20s; SWEEP; LEVEL level:9; [|SWEEP limit:2; [|FORGET key:["0"|"2"]]; SWEEP limit:2];
		NAMESPACE_PUT policy{[max_records:1|max_bytes:1028]}; RESERVE key:"k"; RESERVE key:"l"`,
	`NAMESPACE_PUT namespace:"n" policy{ttl_us:<10s> retention_us:<10s> keep_forever:true};` + keepForever +
		`2 times CANCEL key:"#" & 2 times CANCEL namespace:"n" key:"#"; at 20s; SWEEP; LEVEL level:9; 3 times SWEEP limit:[1|2]`,

	// A longer ttl or retention covers stored keys.
	`RESERVE; [COMMIT|RELEASE|RELEASE; CANCEL]; at 1s; NAMESPACE_PUT policy{[ttl_us|retention_us]:<[5s|20s]>}; at [20s|30s~]; [SWEEP|FORGET]`,
	`NAMESPACE_PUT policy{ttl_us:<20s>}; at [0s|1us]; RESERVE ttl_us:<10s>; COMMIT; at 20s; SWEEP`,

	// A redaction covers what is kept, also if it came at a lower level.
	keepForever + `RESERVE operation:"pay" correlation_id:"one"; [` + commit + `|COMMIT]; [REDACT; at 20s; SWEEP|at 20s; SWEEP; REDACT];
		LEVEL level:9; REDACT`,
	`RESERVE;` + commit + `; REDACT; [|at 20s; SWEEP; RESERVE; COMMIT]; LEVEL level:9`,
}

var holdScenarios = []string{
	anyState + `restore; [RESERVE|EXTEND|CANCEL|ABANDON|` + importAnything + `]`,
	`[|NAMESPACE_HOLD reason:"why"]; at 1s; NAMESPACE_[HOLD|OPEN] attempt_id:"call" expected_version:[0|2|3]; RESERVE`,
	`[NAMESPACE_HOLD|SETTLE] namespace:"none";` + importAnything,

	// Only a creation time passes a hold, and that of the record counts.
	`[|` + rerun + `] [NAMESPACE_HOLD|restore; at 1s; TICK]; at 5s; RESERVE key_born_us:<start+[2s|3s|7s]~>`,
	`NAMESPACE_PUT policy{birth_lead_us:<24h[-1us|]>}; NAMESPACE_HOLD; at 25h; RESERVE key_born_us:<start+25h>`,
	`NAMESPACE_HOLD; at 5s; [CANCEL|` + claimTrade + `] key_born_us:<start+[0s|5s]>`,
	`RESERVE [|key_born_us:<start>]; [RELEASE|COMMIT]; restore; TICK; at [5s|25s]; [` + retry + `|CANCEL] key_born_us:<start+[0s|5s]>`,
	`NAMESPACE_HOLD; at 5s; RESERVE key_born_us:<start+5s>; [RELEASE|COMMIT]; at [6s|30s]; [` + retry + `|CANCEL]`,

	// Records that the former cluster may have removed, released or granted again.
	`[|` + keepForever + `] [RESERVE; COMMIT|CANCEL]; restore; at 20s~; [` + retry + `|CANCEL|` + importAnything + `]`,
	rerun + `[|restore; NAMESPACE_OPEN]; at [0s|1us]; RESERVE; [|NAMESPACE_HOLD]; [RESERVE|EXTEND]`,
	`[|restore|restore open]; NAMESPACE_OPEN; at [0s|1us]; [|RESERVE]; ABANDON generation:[0|1|2]`,

	// Imports.
	`NAMESPACE_HOLD; SETTLE settlements{key:[""|"k"|"01a3185d-0000-7000-8000-000000000000"] verdict:[0|1|3]}`,
	rerun + `RESERVE key:"01a3185d-0000-7000-8000-000000000000"; DOUBT;` + noRerun + `NAMESPACE_HOLD;
		SETTLE settlements{key:"01a3185d-0000-7000-8000-000000000000" verdict:1}`,
	`[|` + rerun + `] [|RESERVE; COMMIT]; NAMESPACE_HOLD;` + importAnything + `; NAMESPACE_OPEN; [|at 10s];` +
		retry + `[operation|credential_digest]:"other"`,
	keepForever + `CANCEL; at 20s; SWEEP; [|NAMESPACE_PUT policy{keep_forever:false}]; NAMESPACE_HOLD; RESERVE;` + importAnything,

	// What a restore changes, and namespaces that are created after it.
	`INIT cluster_id:"first" & NODE_INFO node{id:"n" instance:"disk"}; [|NAMESPACE_HOLD [|reason:["why"|"2027-01-01T00:00:00Z"]]|restore; TICK];
		at 1s; restore [|open]; NODE_INFO node{id:"n" instance:"disk"} & LEVEL level:2 & RESERVE`,
	`restore; at 5s; TICK; restore`,
	`jump -start+1h; NAMESPACE_PUT namespace:"n"`, // a clock that was never set is no restore
	`restore [|open]; [TICK|NAMESPACE_OPEN|NAMESPACE_OPEN; at 1us; NAMESPACE_HOLD]; at 24h~; NAMESPACE_PUT namespace:"n"`,
	`NAMESPACE_PUT namespace:"n"; [NAMESPACE_DELETE namespace:"n"; restore|restore; NAMESPACE_[DELETE|OPEN] namespace:"n"]; [TICK|NAMESPACE_OPEN];
		at 25h; NAMESPACE_PUT namespace:"new"`,
}

var quotaScenarios = []string{
	`NAMESPACE_PUT policy{max_records:[1|2]}; RESERVE key:["k"|"other"]; RELEASE; [[` + retry + `|CANCEL] key:"k"|NAMESPACE_HOLD;` + importAnything + `]`,
	`NAMESPACE_PUT policy{max_bytes:[1027|1028]}; RESERVE; RESERVE key:"l"`,

	// The first thousand running claims are always admitted. Another fits exactly into the last maxBytes.
	`NAMESPACE_PUT policy{max_bytes:600000 max_response_bytes:1000}; 1001 times RESERVE key:"#";
		NAMESPACE_PUT policy{max_bytes:758444}; RESERVE key:"k"; NAMESPACE_PUT policy{max_bytes:758445}; RESERVE key:"k";
		at 2s-1us; RESERVE key:"l"; at 2s; RESERVE key:"l"`,
	`NAMESPACE_PUT policy{max_bytes:0}; large 1001 times RESERVE key:"#"`,
}

var namespaceScenarios = []string{
	`2 times NAMESPACE_PUT namespace:["default"|"n"|"N"] [|attempt_id:"call"] expected_version:[0|1|2] policy{preset:["gateway"|"none"]}`,
	`NAMESPACE_PUT policy{[[ttl_us|lease_us|birth_lead_us]:<1ms~>|[retention_us|fingerprint_window_us]:<0s~>|max_lease_us:<1s~>|lease_us:<1h~>
		|[ttl_us|retention_us|max_lease_us]:<8760h~>|[fingerprint_window_us|birth_lead_us]:<24h~>
		|max_response_bytes:[-1|0|262144|262145|1048576|1048577]|[max_records|max_bytes]:-1|redact:false|caller:"é"
		|caller:"` + strings.Repeat("x", 512) + `[|x]"]}`,
	`[|` + keepForever + `] NAMESPACE_PUT policy{[|keep_forever:true] [preset:"strict"|rerun_on_expired:true|rerun_on_lease_expiry:true]}`,
	`CANCEL key:"1"; NAMESPACE_PUT policy{caller:"2"}; CANCEL key:"2"; NAMESPACE_PUT policy{caller:"3"}; at 1s; CANCEL key:"3";
		NAMESPACE_PUT policy{caller:"4"}; CANCEL key:"4"; NAMESPACE_PUT policy{caller:"5"}; [|CANCEL key:"5"];` + changeRule + `at 20s; SWEEP`,

	`NAMESPACE_PUT namespace:["a.b_c-9"|"9"|"-a"|"a/b"|"` + strings.Repeat("x", 63) + `[|x]"]`,
	`NAMESPACE_DELETE [|namespace:"none"]`,
	`NAMESPACE_PUT namespace:"n" attempt_id:"put"; NAMESPACE_DELETE namespace:"n" attempt_id:["put"|"one"]; NAMESPACE_DELETE namespace:"n" attempt_id:"two"`,
	`NAMESPACE_PUT namespace:"n"; [|` + claimTrade + `namespace:"n" & NAMESPACE_PUT namespace:"n" policy{caller:"new"}]; at 1s;
		2 times NAMESPACE_DELETE namespace:"n" [|force:true] [|attempt_id:"call"|expected_version:[1|2]]; NAMESPACE_PUT namespace:"n" & RESERVE namespace:"n"`,
	`NAMESPACE_PUT namespace:"n"; RESERVE namespace:"n"; COMMIT namespace:"n"; NAMESPACE_DELETE namespace:"n" force:true [;|&]
		REPLAYS replays{node_id:"n" sequence:1 counts{namespace:"n" key:"k" token:<start> count:1}}; at 300h; SWEEP`,
}

const (
	secret1 = `sha256:"11111111111111111111111111111111" `
	secret2 = `sha256:"22222222222222222222222222222222" `
	secret3 = `sha256:"33333333333333333333333333333333" `
	invite  = `NODE_WISH wish:NODE_WISH_VOTER node{id:"n" peer_address:"n:1"} join{` + secret1 + `ends_at_us:<start+1s>};`
	join    = `NODE_JOIN node{id:"n" instance:"disk" peer_address:"n:1"} join{` + secret1 + `};`
	remove  = `NODE_WISH wish:NODE_WISH_GONE node{id:"n"};`
)

var clusterScenarios = []string{
	`INIT cluster_id:"first"; INIT cluster_id:[""|"first"|"other"];` + claimEffect,
	`[|LEVEL hold:true]; LEVEL [|hold:true] [|level:3] [|force:true]`,
	`TICK; TICK check_index:2 check_hash:1`,

	// Credentials.
	`[|TOKEN_PUT grant{name:"a" role:ROLE_[ADMIN|READ] namespaces:"*" secrets{` + secret1 + `}};
		[|TOKEN_PUT grant{name:"b" role:ROLE_ADMIN namespaces:["*"|"n"] secrets{` + secret2 + `}}]]; at 1s;
		[TOKEN_DELETE grant{name:"a"}|TOKEN_PUT grant{name:"a" role:ROLE_[ADMIN|READ] namespaces:"*" secrets{[` + secret1 + `|` + secret2 + `]}}]
		expected_version:[0|1|2]`,
	`TOKEN_PUT grant{name:["a"|"A"] role:[0|1|5] namespaces:"n" secrets{` + secret1 + `}}`,
	`TOKEN_PUT grant{name:"a" role:1 [|namespaces:["*"|"N"|"m"|"n"|"o"] namespaces:"n"|` + strings.Repeat(`namespaces:"n" `, 101) + `] secrets{` + secret1 + `}}`,
	`TOKEN_PUT grant{name:"a" role:1 namespaces:"n" [|secrets{` + secret1 + `ends_at_us:1}] [|secrets{[|` + secret1 + `|` + secret2 + `]}]}`,
	`TOKEN_PUT grant{name:"a" role:1 namespaces:"n" secrets{` + secret1 + `ends_at_us:1} secrets{` + secret2 + `ends_at_us:1} secrets{` + secret3 + `}}`,
	`TOKEN_PUT grant{name:"a" role:1 namespaces:"n" secrets{` + secret1 + `}};
		TOKEN_PUT grant{name:"a" role:1 namespaces:"m" secrets{` + secret1 + `}} expected_version:2`,

	// Nodes.
	`[|NODE_INFO node{id:["n"|"other"] instance:"disk" peer_address:"n:1"}|` + invite + `[|` + join + `[|` + remove + `[|NODE_WISH wish:NODE_WISH_OUT node{id:"n"}]]]];
		[` + invite + `|NODE_WISH wish:[0|1|2|3|4] node{id:"n" peer_address:"n:1"} join{` + secret2 + `ends_at_us:1}
		|NODE_[INFO|JOIN] node{id:"n" instance:["disk"|"other"] peer_address:"n:1"} join{` + secret1 + `}]`,
	invite + join + remove + `[|NODE_WISH wish:NODE_WISH_OUT node{id:"n"};]
		[NODE_WISH wish:NODE_WISH_VOTER node{id:"other" peer_address:"n:1"} join{` + secret2 + `ends_at_us:1}
		|2 times NODE_WISH wish:NODE_WISH_VOTER node{id:"n" peer_address:"n:1"} join{sha256:"111111111111111111111111111#####" ends_at_us:1}]`,
	`NODE_[INFO|WISH|JOIN|DRAIN]`,
	`NODE_JOIN node{id:"n" instance:"disk"}`,
	`NODE_WISH wish:NODE_WISH_VOTER node{id:"n" [|peer_address:"n:1"]} join{[|` + secret1 + `] [|ends_at_us:1]}`,
	invite + `[at 1s~|NODE_INFO node{id:"other" peer_address:"n:1"}];` + join,
	`2 times NODE_DRAIN node{id:"n"} hold:true; [NODE_DRAIN node{id:"n"}|` + invite + `]`,
}

var limitScenarios = []string{
	// The most that a sweep removes, and the audit entries that are kept of programs and of people.
	`TICK; large 10001 times CANCEL key:"#"; at 20s; TICK; large SWEEP limit:10001`,
	`LEVEL level:7;` + redriven + `RESERVE key:"r"; RELEASE; RESERVE key:"l"; DOUBT; RESOLVE verdict:VERDICT_COMMITTED has_response:true; REDACT;
		NAMESPACE_HOLD; NAMESPACE_OPEN; large 10000 times CANCEL key:"#"`,
	`slow; TICK; large 100001 times NAMESPACE_PUT policy{max_records:1#}`,

	// Credentials, and the namespaces of one.
	`slow; TICK; large 10001 times TOKEN_PUT grant{name:"c#" role:1 namespaces:"n" secrets{sha256:"111111111111111111111111111#####"}};
		TOKEN_PUT grant{name:"c0" role:1 namespaces:"n" secrets{` + secret2 + `}} expected_version:3`,
	`TOKEN_PUT grant{name:"a" role:1 ` + formatNamespaces(100) + `[|namespaces:"z"] secrets{` + secret1 + `}}`,

	// A record that just fits into a frame of a snapshot, and one that does not.
	`RESERVE; large COMMIT response_omitted:true redacted:"[16776686|16776687] bytes"; large REDACT`,
}

func formatNamespaces(count int) (fields string) {
	for i := range count {
		fields += fmt.Sprintf(`namespaces:"n%03d" `, i)
	}
	return fields
}
