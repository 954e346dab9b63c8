local typedefs = require("kong.db.schema.typedefs")

return {
  name = "token-check",
  fields = {
    { consumer = typedefs.no_consumer },
    { protocols = typedefs.protocols_http },
    { config = {
      type = "record",
      description = "Asks a service whether the bearer token of a request is valid, and remembers the answer.",
      fields = {
        { url = typedefs.url({
          required = true,
          description = "Gets the header Authorization, and responds with 200 and {\"user\": NAME}, or with 401.",
        }) },
        { user_header = typedefs.header_name({
          required = true,
          default = "X-User",
          description = "The header in which the upstream gets the name of the user.",
        }) },
        { cache_seconds = {
          type = "number",
          required = true,
          default = 60,
          gt = 0,
          description = "How long an answer is remembered.",
        } },
        { timeout = typedefs.timeout({
          required = true,
          default = 2000,
          description = "Time limit for the service, in milliseconds.",
        }) },
      },
    } },
  },
}
