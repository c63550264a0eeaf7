/**
 * A proxy that counts round trips and bytes. It can also let requests overtake those of other connections.
 */
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import type { Scene } from './scene.ts'

export async function meter(scene: Scene) {
  const target = new URL(scene.url)
  const state = {
    url: '',
    roundTrips: 0,
    bytes: 0,
    reorders: false,
    /** A request, and those behind it on its connection, wait for what this returns. */
    holdBack: (_request: Buffer): unknown => undefined,
  }
  let requests = 0
  const server = createServer({ noDelay: true }, (client) => {
    const upstream = connect({ host: target.hostname, port: Number(target.port), noDelay: true })
    let isAnswered = true
    let sent: Promise<unknown> = Promise.resolve()
    client.on('data', (bytes) => {
      state.bytes += bytes.length
      if (isAnswered) state.roundTrips += 1
      isAnswered = false
      const delay = state.reorders && setTimeout([40, 20, 0][requests++ % 3])
      sent = Promise.all([sent, delay, state.holdBack(bytes)]).then(() => upstream.write(bytes))
    })
    upstream.on('data', (bytes) => {
      state.bytes += bytes.length
      isAnswered = true
    })
    upstream.pipe(client)
    client.on('error', () => upstream.destroy()).on('close', () => sent.then(() => upstream.end()))
    upstream.on('error', () => client.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  scene.defer(() => server.close())
  state.url = Object.assign(new URL(target), { host: `127.0.0.1:${server.address().port}` }).href
  return state
}
