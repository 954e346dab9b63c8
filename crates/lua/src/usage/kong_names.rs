//! Which members of `kong` and `ngx` exist in Kong.

/// The functions and objects in `kong` and `ngx` of Kong 3.9. The name of an object stands for its members, too.
const OF_KONG: &str = include_str!("kong_names.txt");

/// The direct members of `kong` and `ngx` that `OF_KONG` lacks: data, and those of other editions and versions.
const OTHER_MEMBERS: &str = "kong.analytics kong.ctx kong.debug_session kong.default_workspace kong.invoke_plugin \
    kong.keyring kong.license kong.licensing kong.metrics kong.pdk_major_version kong.pdk_version kong.portal_router \
    kong.sales_counters kong.version kong.version_num kong.vitals kong.websocket ngx.arg ngx.ctx ngx.get_now \
    ngx.get_now_ts ngx.get_today ngx.header ngx.shared ngx.var";

/// Whether Kong 3.9 has a function or an object with this dotted name.
pub(crate) fn is_in_kong(name: &str) -> bool {
    OF_KONG.split_whitespace().any(|known| is_within(name, known) || is_within(known, name))
}

/// Whether a dotted name begins with a direct member of `kong` or `ngx` that Kong lacks, as `kong.json.decode` does.
///
/// Not `!is_in_kong(name)`: Kong Enterprise and later versions add functions to modules such as `kong.client`. Code that
/// catches the error of such a function could admit a request that it refuses in Kong.
pub(crate) fn is_foreign_to_kong(name: &str) -> bool {
    let mut parts = name.split('.');
    let (Some(global @ ("kong" | "ngx")), Some(member)) = (parts.next(), parts.next()) else { return false };
    let member = format!("{global}.{member}");
    !is_in_kong(&member) && !OTHER_MEMBERS.split_whitespace().any(|other| other == member)
}

/// Whether a dotted name is that of `object` or of one of its members.
pub(crate) fn is_within(name: &str, object: &str) -> bool {
    name.strip_prefix(object).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}
