"""Downloads a small model and writes it in the format of llama.cpp. Argument: the file to write.

Needs the packages gguf, huggingface_hub and numpy, which no other test needs.
"""

import json
import re
import sys
from pathlib import Path

import gguf
import numpy as np
from huggingface_hub import hf_hub_download


def download(name: str) -> Path:
    return Path(hf_hub_download("HuggingFaceTB/SmolLM2-135M-Instruct", name))


config, tokenizer, chat = (
    json.loads(download(f"{name}.json").read_text()) for name in ("config", "tokenizer", "tokenizer_config")
)
heads = {"q": config["num_attention_heads"], "k": config["num_key_value_heads"]}
out = gguf.GGUFWriter(sys.argv[1], "llama")
out.add_block_count(config["num_hidden_layers"])
out.add_context_length(config["max_position_embeddings"])
out.add_embedding_length(config["hidden_size"])
out.add_feed_forward_length(config["intermediate_size"])
out.add_head_count(heads["q"])
out.add_head_count_kv(heads["k"])
out.add_layer_norm_rms_eps(config["rms_norm_eps"])
out.add_rope_freq_base(config["rope_theta"])

vocabulary, special = tokenizer["model"]["vocab"], {token["content"] for token in tokenizer["added_tokens"]}
tokens = sorted(vocabulary, key=vocabulary.get)
out.add_tokenizer_model("gpt2")
out.add_tokenizer_pre("smollm")
out.add_token_list(tokens)
out.add_token_types([gguf.TokenType.CONTROL if token in special else gguf.TokenType.NORMAL for token in tokens])
out.add_token_merges([merge if isinstance(merge, str) else " ".join(merge) for merge in tokenizer["model"]["merges"]])
out.add_bos_token_id(config["bos_token_id"])
out.add_eos_token_id(config["eos_token_id"])
out.add_chat_template(chat["chat_template"])

weights = download("model.safetensors").read_bytes()
start = 8 + int.from_bytes(weights[:8], "little")
names = gguf.get_tensor_name_map(gguf.MODEL_ARCH.LLAMA, config["num_hidden_layers"])
for name, tensor in json.loads(weights[8:start]).items():
    if name == "__metadata__":
        continue
    begin, end = (start + offset for offset in tensor["data_offsets"])
    # A BF16 number is the upper half of an F32 number.
    values = (np.frombuffer(weights[begin:end], np.uint16).astype(np.uint32) << 16).view(np.float32)
    if projection := re.search(r"\.([qk])_proj", name):
        # llama.cpp expects the two halves of each head interleaved.
        values = values.reshape(heads[projection[1]], 2, -1, tensor["shape"][1]).swapaxes(1, 2)
    values = values.reshape(tensor["shape"]).astype(np.float16 if len(tensor["shape"]) > 1 else np.float32)
    out.add_tensor(names.get_name(name, try_suffixes=(".weight",)), values)
out.write_header_to_file()
out.write_kv_data_to_file()
out.write_tensors_to_file()
out.close()
