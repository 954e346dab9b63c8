//! docs/reference/tags.md, from the declarations that the parsers of the tags use.

use tidegate_entity::kinds::setting_tags;

use crate::plugins::reference::{assert_current, row, table_head};

const INTRODUCTION: &str = "\
# Tags

These tags are settings that Kong does not have. They are not fields, because Kong's tools remove unknown fields. Numbers and
the name of the region are examples.

- A write of `tags` replaces all of them, so repeat those that are to stay.
- A tag with a misspelt name or an invalid value has no effect. The response to its write has a `Warning` header.
- On a service, `locality` needs a host that is an app on Fly.io. Elsewhere, put it on an upstream.
- The plugin `acme` marks [the certificates that it may replace](../access/acme.md#in-a-cluster) with `managed-by-acme`.

";

#[test]
fn the_page_of_tags_is_current() {
    let mut page = INTRODUCTION.to_owned() + &table_head(&["tag", "on", "effect"]);
    for tag in setting_tags::ALL {
        let guide = tag.guide.replace("docs/", "../");
        for (value, effect) in tag.effects {
            let link = format!("[`{}{value}`]({guide})", tag.prefix);
            page += &row(&[&link, &tag.kinds.join(", "), effect]);
        }
    }
    assert_current("docs/reference/tags.md", &page);
}
