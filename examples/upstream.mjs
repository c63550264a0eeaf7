/** Upstream: calls to existing HTTP servers avoid the broken one. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { holdfast } from 'holdfast'
import { roundRobin, upstream } from 'holdfast/services'

// These servers know nothing of Holdfast. The last one is broken.
let failures = 0
const servers = [200, 200, 500].map((status) =>
  createServer((_request, response) => {
    if (status === 500) failures += 1
    response.writeHead(status).end()
  }),
)
for (const server of servers) await once(server.listen(0, '127.0.0.1'), 'listening')

const node = holdfast({ namespace: 'examples', observe: [] })
const users = upstream(node, 'users', {
  endpoints: servers.map((server) => `127.0.0.1:${server.address().port}`),
  balancer: roundRobin(),
  timeoutMs: 30_000,
})

let succeeded = 0
for (let call = 0; call < 60; call++) {
  const response = await users.fetch('/users/7')
  await response.arrayBuffer()
  if (response.ok) succeeded += 1
}
console.log(`Of 60 calls to three servers, ${succeeded} succeeded.`)
console.log(`The broken server got ${failures} of them, where its turn would come 20 times.`)
console.log(
  '\nNotice: a GET that fails goes to another server. A POST would need `idempotent: true` for that.',
)
await node.stop()
for (const server of servers) server.close()
