//! The paths that the `api.lua` of a plugin adds to the Admin API.

use serde_json::{Value, json};

use crate::admin::tokens::gateway::{ROOT, TokenClient};
use crate::harness::backend::Backend;
use crate::lua::plugin_folder::{PluginFolder, add_route};

const HANDLER: &str = "function Handler:init_worker() self.loaded = kong.configuration.loaded_plugins.keys end
    function Handler:access()
      kong.client.authenticate(nil, { consumer_id = kong.db.consumers:select_by_username('ann').id })
    end";

const API: &str = "local endpoints = require 'kong.api.endpoints'
    local function fail() error('boom') end
    return {
      ['/rotation/:name'] = {
        before = function(self)
          if self.params.name == 'locked' then kong.response.error(423) end
          if self.params.name == 'failed' then return nil, 'no' end
          if self.params.name == 'barred' then ngx.status = 403 end
        end,
        GET = function(self)
          ngx.sleep(0)
          return { json = { self.params.name, self.params.q, require('kong.plugins.keys.handler').loaded } }
        end,
        POST = function(self, db, helpers)
          local consumer, _, problem = db.consumers:upsert_by_username(self.params.name, self.args.post)
          if not consumer then helpers.yield_error(problem) end
          assert(kong.request.get_body().custom_id == self.params.custom_id)
          kong.response.exit(201, consumer)
        end,
        DELETE = function(self, db) kong.response.exit(db.consumers:delete_by_username(self.params.name) and 204) end,
      },
      ['/rotation/broken'] = { GET = function() fail() end },
      ['/consumers/:consumers/rotation'] = { schema = kong.db.consumers.schema, methods = {
        PATCH = function(self, db)
          local consumer, _, problem = endpoints.update_entity(self, db, db.consumers.schema)
          return consumer and kong.response.exit(200, consumer) or endpoints.handle_error(problem)
        end,
      } },
      ['/services'] = { GET = fail },
    }";

#[test]
fn a_plugin_adds_paths_to_the_admin_api() {
    let folder = PluginFolder::new().with("keys", HANDLER, "").with_file("kong/plugins/keys/api.lua", API);
    let (node, backend) = (folder.start(&[]), Backend::responding_ok());
    let status = |method: &str, path: &str, body: Value| node.admin(method, path, &body).unwrap().status;
    assert_eq!(node.read("/rotation/a?q=1"), json!(["a", "1", true]));
    for (method, path, body, expected) in [
        ("POST", "/rotation/ann", json!({"custom_id": "1"}), 201),
        ("POST", "/rotation/bob", json!({"custom_id": "1"}), 409),
        ("POST", "/rotation/bob", json!({"unknown": 1}), 400),
        ("POST", "/rotation/bob?dry_run=1", json!({}), 400),
        ("POST", "/rotation/locked", json!({}), 423),
        ("POST", "/rotation/failed", json!({}), 500),
        ("GET", "/consumers/failed", Value::Null, 404),
        ("POST", "/rotation/barred", json!({}), 403),
        ("GET", "/consumers/barred", Value::Null, 404),
        ("PUT", "/rotation/ann", json!({}), 405),
        ("PATCH", "/consumers/bob/rotation", json!({}), 404),
        ("GET", "/rotation", Value::Null, 404),
        ("GET", "/rotation/broken", Value::Null, 500),
        ("GET", "/services", Value::Null, 200),
    ] {
        assert_eq!(status(method, path, body), expected, "{method} {path}");
    }
    node.wait_for_log("api.lua:2: boom; stack traceback: ");
    node.wait_for_log("before has failed: no");
    node.wait_for_log("the route /services of api.lua does not run");
    let changed = node.admin_ok("PATCH", "/consumers/ann/rotation", &json!({"tags": ["a"]}));
    assert_eq!((&changed["custom_id"], &changed["tags"]), (&json!("1"), &json!(["a"])));

    // A credential without a consumer has the groups of its `consumer_id`.
    add_route(&node, "a", &backend.url(), &[("keys", json!({})), ("acl", json!({"allow": ["staff"]}))]);
    assert_eq!(node.status_of("/a"), 403);
    node.admin_ok("POST", "/consumers/ann/acls", &json!({"group": "staff"}));
    assert_eq!(node.status_of("/a"), 200);

    assert_eq!(
        [status("DELETE", "/rotation/ann", Value::Null), status("GET", "/consumers/ann", Value::Null)],
        [204, 404]
    );
}

#[test]
fn the_history_and_the_audit_log_name_the_token_that_writes_through_a_plugin() {
    let folder = PluginFolder::new().with("keys", HANDLER, "").with_file("kong/plugins/keys/api.lua", API);
    let node = folder.start(&[("admin_token", ROOT)]);
    let root = TokenClient::of(&node, ROOT);
    let issued = root.expect(201, "POST /admin_tokens", &json!({"name": "ci", "role": "admin"}));
    let ci = TokenClient::of(&node, issued["token"].as_str().unwrap());
    ci.expect(201, "POST /rotation/ann", &json!({"custom_id": "1"}));
    root.expect(200, "PATCH /consumers/ann/rotation", &json!({"custom_id": "2"}));
    ci.expect(409, "POST /rotation/bob", &json!({"custom_id": "2"}));
    ci.expect(204, "DELETE /rotation/ann", &Value::Null);

    let actors = |list: &Value| Value::from_iter(list["data"].as_array().unwrap().iter().map(|it| it["actor"].clone()));
    let history = root.read("/history?kind=consumers");
    assert_eq!(actors(&history), json!(["ci", "admin_token", "ci"]));
    assert_eq!(actors(&root.read("/audit")), json!(["ci", "admin_token", "ci", "admin_token"]));

    let deletion = history["data"][0]["id"].as_str().unwrap();
    root.expect(200, &format!("POST /history/{deletion}/revert"), &json!({}));
    assert_eq!(root.read("/consumers/ann")["custom_id"], "2");
}
