// A server that knows nothing of Holdfast. It answers with its port. A message sets its mode, and SIGTERM shuts it down.
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'

let port = Number(process.argv[3])
let mode = 'healthy'
process.on('message', (next) => {
  mode = next
})
process.on('disconnect', () => process.exit())

async function succeeds(id) {
  await new Promise((resolve) => process.send(id, resolve))
  if (mode === 'slow') await sleep(500)
  return mode !== 'failing'
}

function listening(bound) {
  port = bound
  process.send(port)
}

if (process.argv[2] === 'http') {
  const server = createServer(async (request, response) => {
    const id = await text(request).catch(() => undefined)
    if (id === undefined) return
    response.statusCode = (await succeeds(id)) ? 200 : 500
    if (!server.listening) response.setHeader('connection', 'close')
    response.end(String(port))
  })
  server.listen(port, '127.0.0.1', () => listening(server.address().port))
  process.on('SIGTERM', () => server.close(() => process.exit()))
} else {
  const grpc = await import('@grpc/grpc-js')
  const server = new grpc.Server()
  async function get({ request }, done) {
    if (!(await succeeds(request))) done({ code: grpc.status.INTERNAL })
    else done(request === 'missing' ? { code: grpc.status.NOT_FOUND } : null, String(port))
  }
  server.register('/Users/Get', get, Buffer.from, String, 'unary')
  server.bindAsync(`127.0.0.1:${port}`, grpc.ServerCredentials.createInsecure(), (_, bound) =>
    listening(bound),
  )
  process.on('SIGTERM', () => server.tryShutdown(() => process.exit()))
}
