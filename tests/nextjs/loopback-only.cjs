/** `next dev` asks the npm registry for its latest version, even with telemetry off. */
const original = globalThis.fetch
globalThis.fetch = async (input, init) => {
  const { hostname } = new URL(input.url ?? input)
  if (['127.0.0.1', 'localhost', ''].includes(hostname)) return original(input, init)
  throw new TypeError(`this test does not connect to ${hostname}`)
}
