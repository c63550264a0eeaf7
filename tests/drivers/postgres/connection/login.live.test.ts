/** A real server cannot be made to send the end of a connection in the packet that completes its login, so this one is scripted. */
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import pg from 'pg'
import { expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { job } from '../../../../src/api/jobs.ts'
import { holdfast } from '../../../../src/index.ts'

function message(type: string, body: string): Buffer {
  const head = Buffer.from(`${type}\0\0\0\0`)
  head.writeInt32BE(body.length + 4, 1)
  return Buffer.concat([head, Buffer.from(body)])
}

const loginAndShutdown = Buffer.concat([
  message('R', '\0\0\0\0'),
  message('Z', 'I'),
  message('E', 'SFATAL\0C57P01\0Mterminating connection due to administrator command\0\0'),
])

test.for(['URL', 'pool'])(
  'a connection that ends with its login fails only the call, with a %s',
  async (given) => {
    const server = createServer((socket) =>
      socket.on('error', () => {}).once('data', () => socket.end(loginAndShutdown)),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    const url = `postgres://app@127.0.0.1:${(server.address() as AddressInfo).port}/shop`
    const driver = postgres(given === 'URL' ? url : new pg.Pool({ connectionString: url }))
    await using node = holdfast({ namespace: 'shop', otherwise: driver, observe: [] })
    // Vitest fails the run on an uncaught exception.
    await expect(job(node, 'mail').begin(1)).rejects.toHaveProperty('outcome')
  },
)
