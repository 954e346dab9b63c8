// Lints of the JavaScript files. tests/run.sh installs these packages and runs eslint.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  // attack.js is older than this check.
  { ignores: ["**/target/", "tests/node/admin/other_sites/attack.js"] },
  js.configs.recommended,
  { files: ["**/*.js"], languageOptions: { globals: globals.browser } },
];
