// A service that responds with "protected" if one of the usual ways to read a path in Node leads into /adm.
// Argument: the port.
import { createServer } from "node:http";
import { posix, win32 } from "node:path";
import { argv } from "node:process";
import { unescape } from "node:querystring";
import { URL } from "node:url";

const parsed = (path) => new URL(`http://service${path}`).pathname;

createServer(({ url }, response) => {
  const readings = [
    url,
    parsed(url),
    parsed(unescape(url)),
    posix.normalize(unescape(url)),
    win32.normalize(`c:${unescape(url)}`).slice(2).replaceAll("\\", "/"),
  ];
  response.end(readings.some((path) => /^\/adm(\/|$)/.test(path)) ? "protected" : "open");
}).listen(Number(argv[2]), "127.0.0.1");
