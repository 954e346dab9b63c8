//! Random and damaged messages in each format.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use serde_json::json;
use tidegate_core::testing::{damaged, pieces, seeds, text_of};

use crate::transform::grpc_web::tests::{decode, plugin};
use crate::transform::transcoding::tests::{ServiceResponse, access, frame, request};

#[test]
fn all_formats_carry_the_same_message_in_any_pieces() {
    let plugin = plugin();
    for ref mut random in seeds(500) {
        let text = text_of(random, &["a", "\"", "\0", "=", "ä", "🌍"], 150);
        let grpc = frame(0, &text.encode_to_vec());
        let json = json!({"text": text}).to_string();
        let format = random.pick(&["grpc-web", "grpc-web-text", "grpc-web+json", "grpc-web-text+json", "json"]);
        let is_text = format.contains("-text");
        let mut body = match format {
            "json" => json.into_bytes(),
            _ if format.ends_with("+json") => frame(0, json.as_bytes()),
            _ => grpc.clone(),
        };
        if is_text {
            body = pieces(random, &body).iter().flat_map(|piece| STANDARD.encode(piece).into_bytes()).collect();
        }
        let call = |body: &[u8]| {
            let mut fixture = request("POST /S/R", &format!("application/{format}"), body);
            access(&*plugin, &mut fixture).map(|()| fixture)
        };

        let fixture = call(&body).unwrap();
        assert_eq!(fixture.request_edits.body.or(fixture.body).unwrap(), grpc, "{format}");

        match call(&damaged(random, &body)) {
            Ok(fixture) if format.ends_with("json") => {
                let sent = fixture.request_edits.body.unwrap();
                assert_eq!(sent, frame(0, &String::decode(&sent[5..]).unwrap().encode_to_vec()));
            }
            Ok(_) => {}
            Err((_, message, headers)) => assert_eq!(headers["grpc-status"], "3", "{message}"),
        }

        let response = damaged(random, &grpc.repeat(3));
        let [whole, divided] = [usize::MAX, 1 + random.below(40)].map(|piece_bytes| {
            let response = ServiceResponse { body: &response, piece_bytes, ..ServiceResponse::OK };
            let (_, received) = response.filter(&*plugin, &mut call(&body).unwrap());
            received.map(|received| if is_text { decode(&received) } else { received }).ok()
        });
        assert_eq!(whole, divided, "{format}");
    }
}
