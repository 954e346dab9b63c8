//! The service behind all shops. Its one response suits every limit plugin, and it keeps slow requests running.

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex};

use serde_json::{Value, json};

use crate::harness::backend::{Backend, response};

/// The body of all requests.
pub const CHAT: &str = r#"{"messages":[{"role":"user","content":"Explain rate limits in a few words, please."}]}"#;
/// The tokens of each answer, with its prompt.
pub const TOKENS: u64 = 40;

pub struct Service {
    backend: Backend,
    /// The values of `X-Slow` of the running requests.
    running: Arc<(Mutex<BTreeSet<String>>, Condvar)>,
}

impl Service {
    pub fn start() -> Self {
        let running = Arc::<(Mutex<BTreeSet<String>>, Condvar)>::default();
        let shared = Arc::clone(&running);
        let backend = Backend::answering(move |request| {
            let head = request.head.to_ascii_lowercase();
            if let Some(name) = head.lines().find_map(|line| line.strip_prefix("x-slow: ")) {
                let mut names = shared.0.lock().unwrap();
                names.insert(name.to_owned());
                drop(shared.1.wait_while(names, |names| names.contains(name)).unwrap());
            }
            let choice =
                json!({"index": 0, "message": {"role": "assistant", "content": "No."}, "finish_reason": "stop"});
            let usage = json!({"prompt_tokens": 15, "completion_tokens": TOKENS - 15, "total_tokens": TOKENS});
            let body = json!({"object": "chat.completion", "model": "m", "choices": [choice], "usage": usage});
            response(200, "Content-Type: application/json\r\nX-Kong-Limit: video=1\r\n", &body.to_string())
        });
        Self { backend, running }
    }

    pub fn url(&self) -> String {
        self.backend.url()
    }

    /// Returns the config with which a plugin calls this service as a model.
    pub fn as_model(&self) -> Value {
        json!({
            "route_type": "llm/v1/chat",
            "model": {"provider": "openai", "name": "m", "options": {"upstream_url": self.url()}},
            "auth": {"header_name": "authorization", "header_value": "Bearer provider"},
        })
    }

    pub fn is_running(&self, name: &str) -> bool {
        self.running.0.lock().unwrap().contains(name)
    }

    /// Lets the request with this `X-Slow` end.
    pub fn finish(&self, name: &str) {
        self.running.0.lock().unwrap().remove(name);
        self.running.1.notify_all();
    }
}
