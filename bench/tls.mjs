// What does TLS cost? Our streams beside node:tls itself (the peer) and plain TCP (the floor).
//
//   node bench/tls.mjs
//
// Loopback, both sides in one process: 64 MiB in writes of 64 KiB, and 50 connections one after the
// other. Medians of alternating rounds; one JSON line per contestant.
import { once } from 'node:events'
import { connect, createServer } from 'node:tls'
import { nodeRuntime } from 'holdfast/runtime/nodejs'
import { certificateAuthority } from 'holdfast/testing/engines'

const chunk = new Uint8Array(65_536)
const [chunks, connections, rounds] = [1_024, 50, 5]
const runtime = nodeRuntime()
const certificates = certificateAuthority().issue(['bench'])
const keys = { scope: 'bench', keys: [{ name: 'bench', secret: new Uint8Array(32).fill(7) }] }
const median = (values) => Math.round(values.toSorted((a, b) => a - b)[values.length >> 1])
const ended = (stream) =>
  new Promise((ended, failed) => stream.receive({ data() {}, ended, failed }))

/** @returns connects, sends so many chunks, and waits until the server has read them. */
async function ours(tls) {
  const { network } = runtime
  const { address } = await network.listen(
    '127.0.0.1:0',
    (stream) => ended(stream).then(stream.end),
    { tls },
  )
  return async (count) => {
    const stream = await network.connect(address, { timeoutMs: 10_000, tls, serverName: 'bench' })
    for (let sent = 0; sent < count; sent++) if (!stream.write(chunk)) await stream.drained()
    stream.end()
    await ended(stream)
  }
}

async function peer() {
  const server = createServer({ ...certificates, requestCert: true }, (socket) => socket.resume())
  await once(server.listen(0, '127.0.0.1').unref(), 'listening')
  return async (count) => {
    const socket = connect(server.address().port, '127.0.0.1', {
      ...certificates,
      servername: 'bench',
    })
    await once(socket, 'secureConnect')
    for (let sent = 0; sent < count; sent++) if (!socket.write(chunk)) await once(socket, 'drain')
    await once(socket.end().resume(), 'end')
  }
}

const contestants = [
  ['plain TCP', await ours()],
  ['node:tls, certificates', await peer()],
  ['holdfast, certificates', await ours(certificates)],
  ['holdfast, pre-shared key', await ours(keys)],
].map(([name, send]) => ({ name, send, megabytes: [], opened: [] }))

for (let round = 0; round < rounds; round++) {
  for (const { send, megabytes, opened } of contestants) {
    const startedMs = performance.now()
    await send(chunks)
    const sentMs = performance.now()
    for (let count = 0; count < connections; count++) await send(0)
    megabytes.push((chunks * chunk.length) / 1e3 / (sentMs - startedMs))
    opened.push((connections * 1e3) / (performance.now() - sentMs))
  }
}
for (const { name, megabytes, opened } of contestants) {
  console.log(
    JSON.stringify({
      name,
      megabytesPerSecond: median(megabytes),
      connectionsPerSecond: median(opened),
    }),
  )
}
await runtime.close()
