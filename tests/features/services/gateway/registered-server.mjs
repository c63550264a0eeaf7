/** A server of node:http or grpc-js that registers itself, prints each request, and shuts down as the guide says. */
import { once } from 'node:events'
import { writeSync } from 'node:fs'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import grpc from '@grpc/grpc-js'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { registration } from 'holdfast/services'

const [protocol, file] = process.argv.slice(2)

function handle(id, answer) {
  writeSync(1, `${id}\n`)
  setTimeout(answer, 5)
}

async function listen() {
  if (protocol === 'http/1.1') {
    const server = createServer(async (request, response) =>
      handle(await text(request), () => response.end('ok')),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return [server.address().port, () => server.close()]
  }
  const server = new grpc.Server({
    'grpc.max_connection_age_ms': 300,
    'grpc.max_concurrent_streams': 2,
  })
  const pay = ({ request }, done) => handle(request, () => done(null, 'ok'))
  server.register('/t.T/Pay', pay, (value) => Buffer.from(value), String, 'unary')
  const insecure = grpc.ServerCredentials.createInsecure()
  const port = await promisify(server.bindAsync).call(server, '127.0.0.1:0', insecure)
  return [port, () => server.tryShutdown(() => {})]
}

const [port, close] = await listen()
const node = holdfast({ namespace: 'gateway', otherwise: sqlite(file), observe: [] })
registration(node, 'pay', { address: `127.0.0.1:${port}`, ttlMs: 600_000 })
process.on('SIGTERM', () => node.stop().then(close))
await node.start()
