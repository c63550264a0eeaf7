/** Hostile bytes at the listeners below HTTP, on real sockets: certificates, TLS handshakes and DNS. */
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import { type AddressInfo, connect as connectPlain, createServer as plainServer } from 'node:net'
import { connect, createSecureContext, createServer } from 'node:tls'
import dnsPacket from 'dns-packet'
import { afterAll, expect, it, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../src/api/runtime/nodejs.ts'
import type { NetworkTls } from '../../src/api/runtime.ts'
import { certificateAuthority } from '../../src/api/testing/engines.ts'
import { inVirtualTime } from '../../src/api/testing.ts'
import { readMessage } from '../../src/core/runtime/dns/message.ts'
import { resolveName } from '../../src/core/runtime/dns/name-resolver.ts'
import { parseAddress } from '../../src/core/runtime/nodejs/network-address.ts'
import { answerQuery, type Zone } from '../../src/features/services/dns/zone.ts'
import { until } from '../../src/testing/engines/until.ts'
import { damagedCopies } from './fuzzing.ts'

const runtime = nodeRuntime()
const { network } = runtime
afterAll(() => runtime.close())
const stock = certificateAuthority().issue(['stock'])
const queryOptions = { timeoutMs: 60_000, serverName: 'stock' }
const closed = (socket: NodeJS.ReadableStream) =>
  new Promise((resolve) =>
    socket
      .on('error', () => {})
      .resume()
      .once('close', resolve),
  )

async function listener(tls: NetworkTls) {
  const seen = { accepted: 0, refused: 0 }
  const { address } = await network.listen(
    '127.0.0.1:0',
    (stream) => {
      seen.accepted += 1
      stream.end()
    },
    { tls, refused: () => void seen.refused++ },
  )
  const send = (bytes: Uint8Array) => closed(connectPlain(parseAddress(address)).end(bytes))
  return { address, seen, send }
}

/** What Node's client sends first when it offers the pre-shared key `x`. */
async function clientHello(): Promise<Buffer> {
  const server = plainServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const pskCallback = () => ({ identity: 'x', psk: Buffer.alloc(32) })
  void closed(connect({ port, host: '127.0.0.1', minVersion: 'TLSv1.3', pskCallback }))
  const [socket] = await once(server, 'connection')
  const [hello] = await once(socket, 'data')
  socket.destroy()
  server.close()
  return hello
}

it('SC-2, SC-9: neither side accepts a damaged certificate', async () => {
  const { address, seen } = await listener(stock)
  const impostor = createServer((socket) => socket.on('error', () => {}).end(Uint8Array.of(1)))
  await once(impostor.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void impostor.close())
  const there = `127.0.0.1:${(impostor.address() as AddressInfo).port}`
  const { raw } = new X509Certificate(stock.cert)
  // The signed part only: the envelope has other encodings that mean the same.
  const end = 8 + raw.readUInt16BE(6)
  const good = raw.subarray(8, end)
  // Found by this test: a list of names that cannot be parsed ended the client's process.
  const brokenNames = good.with(good.indexOf('stock') - 1, 99)
  let shown = 0
  for (const signed of [brokenNames, ...(await damagedCopies(good, 300))]) {
    const text = Buffer.concat([raw.subarray(0, 8), signed, raw.subarray(end)]).toString('base64')
    const cert = `-----BEGIN CERTIFICATE-----\n${text}\n-----END CERTIFICATE-----\n`
    const damaged = { ...stock, cert }
    try {
      createSecureContext(damaged)
    } catch {
      await expect(listener(damaged)).rejects.toMatchObject({ code: 'configuration' })
      continue
    }
    shown += 1
    await closed(connect({ ...parseAddress(address), ...damaged, servername: 'stock' }))
    impostor.setSecureContext(damaged)
    const connecting = network.connect(there, { ...queryOptions, tls: stock })
    await expect(connecting, cert).rejects.toMatchObject({ code: 'unavailable' })
    expect(seen.accepted, cert).toBe(0)
  }
  expect(shown).toBeGreaterThan(20)
  impostor.setSecureContext(stock)
  for (const sound of [address, there])
    await network.connect(sound, { ...queryOptions, tls: stock })
})

it('SC-9: a listener outlives damaged handshakes, and accepts none', async () => {
  const keys = { scope: 'test', keys: [{ name: 'one', secret: new Uint8Array(32).fill(1) }] }
  const hellos = await damagedCopies(await clientHello(), 100)
  for (const tls of [stock, keys]) {
    const { address, seen, send } = await listener(tls)
    for (const hello of hellos) await send(hello)
    expect(seen.accepted).toBe(0)
    await network.connect(address, { ...queryOptions, tls })
  }
})

it('a handshake that offers a thousand identities costs no more key derivations than one', async () => {
  let derivations = 0
  const key = {
    name: 'one',
    get secret() {
      derivations += 1
      return new Uint8Array(32)
    },
  }
  const { seen, send } = await listener({ scope: 'test', keys: [key] })
  const hello = await clientHello()
  // RFC 8446, 4.2.11: the hello ends with the identity (7 bytes) and its binder (35).
  const at = hello.length - 42
  const more = Buffer.alloc(7_000, hello.subarray(at, at + 7))
  const flood = Buffer.concat([hello.subarray(0, at), more, hello.subarray(at)])
  const suites = 44 + hello.readUInt8(43)
  const extensions = suites + hello.readUInt16BE(suites) + 4
  for (const length of [3, 7, extensions, at - 4, at - 2]) {
    flood.writeUInt16BE(flood.readUInt16BE(length) + more.length, length)
  }
  await send(hello)
  await until('it is refused', 60_000, () => seen.refused === 1)
  const forOne = derivations
  await send(flood)
  await until('it is refused', 60_000, () => seen.refused === 2)
  // The variants of a key that an editor has saved are derived only for the first refusal.
  expect(derivations - forOne).toBe(1)
})

it('the answer to a datagram from port 0 is dropped, and throws nothing', async () => {
  const socket = await network.bind('127.0.0.1:0', () => {})
  expect(() => socket.send('127.0.0.1:0', Uint8Array.of(1))).not.toThrow()
})

const name = '_stock._tcp.shop.internal'
const addresses = ['10.0.0.5:7000', '[fd00::5]:7000']
const zone: Zone = {
  name: 'shop.internal',
  ttlS: 5,
  addresses: () => addresses,
  shuffle: (all) => all,
  endpoints: () => addresses.map((address) => ({ address, weight: 1 })) as never,
}
const question = dnsPacket.encode({
  questions: [{ name, type: 'SRV' }],
  additionals: [{ type: 'OPT', name: '.', udpPayloadSize: 4_096 } as never],
})
function responded(bytes: Uint8Array): Uint8Array | undefined {
  const query = readMessage(bytes)
  return query && answerQuery(zone, query, 'datagram')
}

it('SC-9: a damaged DNS question gets a small answer or none, and that answer gets none', async () => {
  const questions = await damagedCopies(question, 5_000)
  const results = questions.flatMap((bytes) => responded(bytes) ?? [])
  expect(results.length).toBeGreaterThan(1_000)
  expect(results.filter((bytes) => bytes.length > 1_232 || responded(bytes))).toEqual([])
})

it('SC-9: a damaged DNS answer gives records or "unavailable"', async () => {
  const results = await damagedCopies(responded(question) ?? Buffer.of(), 500)
  const ends = new Set<unknown>()
  await inVirtualTime(async (_, world) => {
    let result: Uint8Array = Buffer.of()
    const socket = await world.network.bind('machine:53', ({ bytes, source }) =>
      socket.send(source, Uint8Array.of(...bytes.subarray(0, 2), ...result.subarray(2))),
    )
    for (result of results) {
      const resolved = resolveName(world, ['machine:53'], { name, type: 'SRV', timeoutMs: 100 })
      ends.add(await resolved.then(() => 'records').catch((error) => error.code ?? error))
    }
  })
  expect(ends).toEqual(new Set(['records', 'unavailable']))
})
