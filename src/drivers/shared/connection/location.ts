/**
 * Tells the databases of two drivers apart without connecting, for `Driver.location`.
 */

const fields = ['connectionString', 'url', 'host', 'port', 'path', 'database', 'db', 'keyPrefix']

/** @param server a URL, or a client of pg, postgres.js, mysql2, ioredis or node-redis. */
export function locationOf(server: unknown): () => string {
  const { options, config, pool } = Object(server)
  const settings = Object(options ?? (config ?? pool?.config)?.connectionConfig)
  const location =
    typeof server === 'string' ? server : JSON.stringify(fields.map((name) => settings[name]))
  return () => location
}
