use serde_json::json;
use tidegate_base::random::Random;

use crate::cli::config::openapi::tests::outcome::Outcome;

#[test]
fn protection_decides_between_equal_templates_and_in_a_cycle() {
    let protected = "{get: {operationId: protected, security: [{key: []}]}}";
    let outcome = Outcome::of(&format!("paths: {{'/{{a}}': {{get: }}, '/{{b}}': {protected}}}"));
    assert_eq!((outcome.routes.len(), outcome.find("/7")), (1, Some("protected")));
    outcome.assert_reports("no route, because GET /{b} gets the same requests");

    let outcome = Outcome::of(&format!(
        "paths: {{'/a/{{x}}/{{y}}/{{z}}': {protected}, '/{{w}}/b/{{y}}/{{z}}': {protected},
           '/{{w}}/b/c/{{z}}': {{get: }}, '/a/{{x}}/{{y}}/d': {{get: }}}}"
    ));
    for path in ["/a/b/c/z", "/a/b/y/d", "/a/b/c/d"] {
        assert!(outcome.find(path).unwrap().starts_with("protected"), "{path}");
    }
    outcome.assert_reports("no route, because");
}

/// An operation of a generated document.
struct Generated {
    /// The path, with `*` for each parameter.
    pattern: String,
    /// 0 for open, 1 for an API key, 2 for closed.
    strictness: usize,
    /// For each of the tried paths, whether it fits.
    fits: Vec<bool>,
}

/// Matches a path against a pattern in which `*` stands for one or more characters of a segment.
fn fits(pattern: &[u8], path: &[u8]) -> bool {
    match (pattern, path) {
        ([b'*', after @ ..], [first, rest @ ..]) => *first != b'/' && (fits(after, rest) || fits(pattern, rest)),
        ([expected, after @ ..], [first, rest @ ..]) => expected == first && fits(after, rest),
        _ => pattern.is_empty() && path.is_empty(),
    }
}

#[test]
fn each_operation_gets_its_requests_and_none_of_a_better_protected_one() {
    let values = ["a", "b", "z", "a.b", "z.b", "a.z", "z.z", "z:b", "a.z:b", "z.z:b"];
    let paths = Vec::from_iter(values.iter().flat_map(|one| values.map(|other| format!("/{one}/{other}"))));
    for seed in 0..40 {
        let mut random = Random(seed);
        let mut document = json!({});
        let mut operations = Vec::new();
        for at in 0..8 {
            let mut segment = || random.pick(&["a", "b", "a.b", "*", "*", "*.b", "a.*", "*.*", "*:b"]);
            let pattern = format!("/{}/{}", segment(), segment());
            let strictness = random.below(3);
            let security = [json!([]), json!([{"key": []}]), json!([{"oauth": []}])][strictness].clone();
            let key = format!("{}#{at}", pattern.replace('*', "{id}"));
            document[key] = json!({"get": {"operationId": at, "security": security}});
            let fits = paths.iter().map(|path| fits(pattern.as_bytes(), path.as_bytes())).collect();
            operations.push(Generated { pattern, strictness, fits });
        }
        let outcome = Outcome::of(&format!("paths: {document}"));
        let winner = |path: &str| outcome.find(path).map(|name| name.parse::<usize>().unwrap());

        for (at, path) in paths.iter().enumerate() {
            for operation in operations.iter().filter(|operation| operation.fits[at]) {
                let winner = &operations[winner(path).unwrap()];
                let is_within = winner.fits.iter().zip(&operation.fits).all(|(own, other)| *other || !own);
                let is_narrower = is_within && winner.fits != operation.fits;
                assert!(winner.strictness >= operation.strictness || is_narrower, "{path} in {document}");
            }
            assert!(winner(path).is_none_or(|winner| operations[winner].fits[at]), "{path} in {document}");
        }
        for (at, operation) in operations.iter().enumerate() {
            let winner = winner(&operation.pattern.replace('*', "z")).unwrap();
            if winner != at {
                assert!(operations[winner].strictness >= operation.strictness, "{at} in {document}");
                assert!(outcome.routes.iter().all(|it| it["name"] != format!("pet-shop_{at}")), "{at} in {document}");
                outcome.assert_reports("no route, because");
            }
        }
    }
}
