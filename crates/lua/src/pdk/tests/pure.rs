//! The functions that need no request.

use proptest::prelude::*;
use serde_json::json;

use crate::options::LuaOptions;
use crate::testing::{check, check_error, evaluate};
use crate::worker;

#[test]
fn texts_are_encoded_and_decoded() {
    check("ngx.encode_base64('ab') .. ngx.decode_base64('YWI=')", json!("YWI=ab"));
    check("ngx.escape_uri('a b/') .. ngx.unescape_uri('a%20b+c')", json!("a%20b%2Fa b c"));
    check("ngx.encode_args({b = 1, a = {'x', true}})", json!("a=x&a&b=1"));
    check("ngx.encode_base64(ngx.hmac_sha1('key', 'text'))", json!("Np4pWetJRQM4shJ0j3fY3tdIR7s="));
    check("{ngx.md5('hello'), #ngx.md5_bin('')}", json!(["5d41402abc4b2a76b9719d911017c592", 16]));
    check("{ngx.crc32_short('hello'), ngx.crc32_long('')}", json!([907_060_870, 0]));
    check("ngx.http_time(0)", json!("Thu, 01 Jan 1970 00:00:00 GMT"));
    check(
        "{ngx.encode_base64(nil), ngx.escape_uri('a b/?', 0), ngx.quote_sql_str('a\\'\\n')}",
        json!(["", "a%20b/%3F", "'a\\'\\n'"]),
    );
    check("{ngx.decode_args('a=1&b&c=3', 2)}", json!([{"a": "1", "b": true}, "truncated"]));
    check(
        "{ngx.cookie_time(1290079655), ngx.cookie_time(2290079655)}",
        json!(["Thu, 18-Nov-10 11:27:35 GMT", "Sun, 27-Jul-2042 13:14:15 GMT"]),
    );
    for date in ["Mon, 18 Nov 2010 11:27:35 GMT", "Thursday, 18-Nov-10 11:27:35 GMT", "Thu Nov 18 11:27:35 2010"] {
        check(&format!("ngx.parse_http_time('{date}')"), json!(1_290_079_655));
    }
}

#[test]
fn base64_may_have_surplus_padding_and_spare_bits() {
    check("{ngx.decode_base64('YWJj===='), ngx.decode_base64('YR'), ngx.decode_base64('Y')}", json!(["abc", "a"]));
}

#[test]
fn patterns_match_as_in_pcre() {
    let groups = json!({"0": "17", "1": "17", "2": false, "n": "17"});
    check(r"ngx.re.match('id=17', [[(?<n>\d+)(x)?]], 'jo')", groups);
    for (subject, pattern, options, expected) in [
        ("admin.a", r"^(?!admin\.)\w+", "", None),
        ("a=1", r"(?<==)\d", "", Some("1")),
        ("é abab", r"(ab)\1", "", Some("abab")),
        ("éa", r"\w+", "", Some("a")),
        ("é", "^..$", "", Some("é")),
        ("é", "^.$", "u", Some("é")),
        ("éb", "é(?=b)", "", Some("é")),
        ("{a}<b>", r"{\w}\<b\>", "", Some("{a}<b>")),
        ("a-[&]", r"[\w\-[&&\]]+", "", Some("a-[&]")),
        ("a.c", r"\Qa.\Ec", "", Some("a.c")),
        ("A b", "a [ ] b # c", "ix", Some("A b")),
        ("ba", "a", "a", None),
        ("ba", "(?<=b)a", "a", None),
        ("ab", "a(?=b) # c", "x", Some("a")),
        ("aA\t", r"\141[\101]\cI", "", Some("aA\t")),
        ("x\n'--\n", "--$", "", Some("--")),
        ("x\n'--\n", r"(?<=')--$", "", Some("--")),
        ("x\n'--\n", r"--$\n", "", Some("--\n")),
        ("x\n'--\n", r"--\Z", "", Some("--")),
        ("x\n'--\n\n", r"--\Z|x$", "", None),
        ("x\ny\n", "(?m)x$", "", Some("x")),
    ] {
        check(&format!("(ngx.re.match([=[{subject}]=], [=[{pattern}]=], '{options}') or {{}})[0]"), json!(expected));
    }
    check(r"ngx.re.match('a.php\n', [[\.php$]])[0]", json!(".php"));
}

#[test]
fn groups_keep_their_numbers_before_a_final_line_break() {
    check(r"ngx.re.match('a\nb\n', '(x$)|(?<n>b$)')", json!({"0": "b", "1": false, "2": "b", "n": "b"}));
    check(r"(ngx.re.gsub('a\nb\n', '$', '-'))", json!("a\nb-\n-"));
}

#[test]
fn large_patterns_and_long_texts_are_searched() {
    check("{ngx.re.find('Mozilla bot7/1', ('bot%d/.?|'):rep(400) .. 'bot7')}", json!([9, 12]));
    check(
        "{ngx.re.find(('harmless é '):rep(2e3) .. 'a<script <script', '(?<![a-z])<script')}",
        json!([24_010, 24_016]),
    );
    check("select(2, ngx.re.gsub(('to a@b.test '):rep(2e3), [[\\w{1,64}@\\w+]], ''))", json!(2_000));
    // A match can begin at each place of a part of the search.
    let missed = "for n = 0, 130 do if ngx.re.find(('a'):rep(n), '(?!a)') ~= n + 1 then return n end end";
    assert_eq!(evaluate(missed), Ok(json!(null)));
}

#[test]
fn matches_are_found_replaced_and_split() {
    check("{ngx.re.find('aXb', 'x', 'i')}", json!([2, 2]));
    check("(function() local c = {} ngx.re.find('abcd', '(x)?b(c)', 'jo', c, 1) return c.pos end)()", json!(4));
    check("{ngx.re.gsub('a,b', [[(\\w)]], '[$1${1}$$$2$0]')}", json!(["[aa$a],[bb$b]", 2]));
    check("{ngx.re.sub('aa', 'a', function(m) return m[0]:upper() end)}", json!(["Aa", 1]));
    check("{ngx.re.gsub('abc', 'x*', '-')}", json!(["-a-b-c-", 4]));
    check("{ngx.re.gsub('aab', 'a', 'x', 'a')}", json!(["xxb", 2]));
    check(
        "(function() local n = '' for m in ngx.re.gmatch('a b', [[\\w]]) do n = n .. m[0] end return n end)()",
        json!("ab"),
    );
    for (arguments, expected) in [
        ("'a,b,,c,,', ','", json!(["a", "b", "", "c"])),
        ("'a,b', '(,)'", json!(["a", ",", "b"])),
        ("'a,b,c', ',', nil, nil, 2", json!(["a", "b,c"])),
        ("'a,b,,', ',', nil, nil, 10", json!(["a", "b", "", ""])),
        ("'a,b,c', ',', nil, {pos = 3}", json!(["b", "c"])),
        ("',a', ','", json!(["", "a"])),
        ("'abc', ''", json!(["a", "b", "c"])),
    ] {
        check(&format!("require('ngx.re').split({arguments})"), expected);
    }
}

#[test]
fn invalid_patterns_are_results_and_unsupported_ones_are_errors() {
    check("select(2, ngx.re.match('a', '('))", json!("pcre2_compile() failed: invalid pattern \"(\""));
    check("select(3, ngx.re.gsub('a', 'a', '$x'))", json!("failed to compile the replacement template"));
    check("select(2, ngx.re.match('a', 'a)(?=b'))", json!("pcre2_compile() failed: invalid pattern \"a)(?=b\""));
    check_error("ngx.re.match('a', 'a', 'z')", "unknown flag \"z\"");
    check_error(r"ngx.re.match('a', [[\X]])", "is not supported");
    check_error("ngx.re.match(('a'):rep(40) .. ('c'):rep(3e4), '^(a+(?=a))+(a|aa)+\\\\1b')", "takes too long");
}

#[test]
fn a_search_ends_at_the_time_limit() {
    worker::replace(LuaOptions::default()).unwrap();
    check_error("ngx.re.match(('1'):rep(2e5), '1[01]{600}x')", "split the pattern, or raise lua_time_limit");
}

#[test]
fn tables_addresses_and_constants_are_those_of_kong() {
    check("kong.table.merge({a = 1, b = 1}, {b = 2})", json!({"a": 1, "b": 2}));
    check("type(kong.node.get_memory_stats('k').workers_lua_vms[1].http_allocated_gc)", json!("string"));
    let trusted = "kong.configuration = {trusted_ips = {'10.0.0.0/8', '::1'}}
        return {kong.ip.is_trusted('10.1.2.3'), kong.ip.is_trusted('::1'), kong.ip.is_trusted('11.0.0.1'), kong.ip.is_trusted()}";
    assert_eq!(evaluate(trusted), Ok(json!([true, true, false, false])));
    check("kong.tracing.start_span('a'):set_attribute('b', 1) or kong.tracing.active_span()", json!(null));
    check("{ngx.HTTP_GONE, ngx.HTTP_PATCH, ngx.DEBUG}", json!([410, 16_384, 8]));
}

proptest! {
    #[test]
    fn no_pattern_causes_a_panic(pattern in r"([a.$^*?|(){}1,é-]|\[\^?|\]|\[:|\(\?[=<!]|\\[wQEx01bpé]?){0,7}", options in "[uix]{0,2}") {
        let code = format!("pcall(ngx.re.gsub, 'aé1\\n', [=====[{pattern} ]=====], '$0', '{options}') return 1");
        prop_assert_eq!(evaluate(&code), Ok(json!(1)));
    }
}
