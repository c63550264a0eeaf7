import zlib from 'node:zlib'
import * as fc from 'fast-check'
import * as msgpackr from 'msgpackr'
import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../../src/api/testing.ts'
import { HoldfastError } from '../../../../src/core/errors/errors.ts'
import type { ByteStream } from '../../../../src/core/runtime/network.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { rpcClient } from '../../../../src/features/services/rpc/client.ts'
import {
  jsonCodec,
  payloadFormat,
  withFormat,
} from '../../../../src/features/services/rpc/codec.ts'
import { gzip, withCompression } from '../../../../src/features/services/rpc/compression.ts'
import {
  chunkBytes,
  encodeHello,
  frameHeadBytes,
  frameKind,
  moreFlag,
  windowBytes,
  writeHead,
} from '../../../../src/features/services/rpc/framing/wire-format.ts'
import { msgpack } from '../../../../src/features/services/rpc/msgpack.ts'
import {
  encodeRequest,
  type RequestParts,
  requestFlag,
  routeBytes,
  streamFlags,
} from '../../../../src/features/services/rpc/request.ts'
import { rpcServer } from '../../../../src/features/services/rpc/server.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { streamOf } from '../../../../src/features/services/rpc/streaming/stream-schema.ts'
import { changingSource, endpointAt, rotation, tally } from '../../../scenarios/rpc/fixture.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const ADDRESS = 'machine:7000'
const echo = service('echo', {
  version: 1,
  procedures: { echo: procedure<string, string>({ idempotent: true }) },
})
const both = procedure({ input: streamOf<unknown>(), output: streamOf<unknown>() })
const pipes = service('pipes', {
  procedures: { echo: both, flood: both },
  codec: msgpack(msgpackr),
  compression: gzip(zlib),
})

interface Raw {
  readonly stream: ByteStream
  send(kind: number, flags: number, id: number, body: Uint8Array): void
  readonly received: () => number
  readonly over: () => boolean
}

/** A peer that writes whatever it likes. */
async function rawPeer(runtime: Runtime): Promise<Raw> {
  return rawOn(await runtime.network.connect(ADDRESS, { timeoutMs: 1_000 }))
}

function rawOn(stream: ByteStream): Raw {
  let over = false
  let received = 0
  const done = (): void => {
    over = true
  }
  stream.receive({ data: (bytes) => (received += bytes.length), ended: done, failed: done })
  return {
    stream,
    send(kind, flags, id, body) {
      const frame = new Uint8Array(frameHeadBytes + body.length)
      writeHead(frame, 0, { length: body.length, kind, flags, id })
      frame.set(body, frameHeadBytes)
      stream.write(frame)
    },
    received: () => received,
    over: () => over,
  }
}

const hello = encodeHello({
  frameBytesMax: 65_536,
  messageBytesMax: 1_000_000,
  windowBytes,
  codec: 'json/1',
  name: 'stranger',
})

const requestWith = (parts: Partial<RequestParts>) =>
  encodeRequest(
    {
      route: routeBytes('echo/echo'),
      version: 1,
      attempt: 1,
      callId: 'x',
      keyed: false,
      headers: new Uint8Array(0),
      payload: new TextEncoder().encode('\0"hi"'),
      ...parts,
    },
    1_000,
  )
const request = requestWith({})
const pipe = (name: string, flags = 0) =>
  requestWith({ route: routeBytes(`pipes/${name}`), flags: streamFlags | flags })

/** Mostly frames that an open call with the id 1 could get, so that they get past the first check. */
const streamFrames = fc.array(
  fc.oneof(
    {
      weight: 6,
      arbitrary: fc.tuple(
        fc.constant(frameKind.item),
        fc.constantFrom(jsonCodec.encode(1), msgpack(msgpackr).encode([1])),
      ),
    },
    {
      weight: 3,
      arbitrary: fc.tuple(
        fc.constant(frameKind.item),
        fc.tuple(fc.nat(5), fc.uint8Array()).map(([format, body]) => withFormat(format, body)),
      ),
    },
    fc.tuple(fc.constant(frameKind.itemPart), fc.constant(new Uint8Array(chunkBytes))),
    fc.tuple(
      fc.constant(frameKind.credit),
      fc.nat(255).map((bytes) => Uint8Array.of(0, 0, 0, bytes)),
    ),
    { weight: 2, arbitrary: fc.tuple(fc.nat(16), fc.uint8Array({ maxLength: 6 })) },
  ),
  { maxLength: 12 },
)
const fuzzing = { numRuns: seedBudget({ short: 200, long: 2_000 }), seed: 1 }

async function echoServer(runtime: Runtime, observer = tally()) {
  const server = await rpcServer(runtime, { address: ADDRESS, observer })
  server.serve(echo, { echo: (text) => text })
  let made = 0
  const piped = server.serve(pipes, {
    echo: (items) => items,
    async *flood() {
      for (; ; made++) yield 'x'.repeat(10_000)
    },
  })
  const client = rpcClient(runtime, echo, {
    source: changingSource([endpointAt(ADDRESS)]),
    balancer: rotation(),
    timeoutMs: 1_000,
  })
  const connections = (): number => (observer.read('rpc')[0] as { connections: number }).connections
  return { server, client, observer, connections, piped, made: () => made }
}

describe('a hostile peer', () => {
  it('RP-6: whatever bytes follow a valid beginning cost it its connection at most', () =>
    inVirtualTime(async (_, runtime) => {
      const { server, client, connections } = await echoServer(runtime)
      const frame = fc.record({
        kind: fc.nat(16),
        flags: fc.nat(3),
        id: fc.oneof(fc.nat(3), fc.nat(0xffff_ffff)),
        body: fc.oneof(fc.uint8Array({ maxLength: 60 }), fc.constant(request)),
      })
      await fc.assert(
        fc.property(
          fc.array(frame, { maxLength: 20 }),
          fc.uint8Array({ maxLength: 40 }),
          fc.boolean(),
          async (frames, tail, polite) => {
            const peer = await rawPeer(runtime)
            if (polite) peer.send(frameKind.hello, 0, 0, hello)
            for (const { kind, flags, id, body } of frames) peer.send(kind, flags, id, body)
            peer.stream.write(tail)
            await sleep(runtime.timers, 20)
            expect(await client.echo('still here')).toBe('still here')
            peer.stream.destroy()
          },
        ),
        { numRuns: 300 },
      )
      await sleep(runtime.timers, 100)
      expect(connections()).toBe(1)
      client.close()
      await server.close()
    }))

  it('RP-6: is cut off for each way to break the protocol, and the server says so', () =>
    inVirtualTime(async (_, runtime) => {
      const { server, observer, client } = await echoServer(runtime)
      const chunk = new Uint8Array(chunkBytes)
      const offences: ((peer: Raw) => void)[] = [
        (peer) => peer.send(frameKind.request, 0, 1, request),
        (peer) => peer.send(frameKind.hello, 0, 0, new Uint8Array(2_000)),
        (peer) => peer.send(frameKind.response, 0, 1, request),
        (peer) => peer.send(frameKind.goaway, 0, 1, request),
        (peer) => peer.send(99, 0, 1, request),
        (peer) => peer.send(frameKind.request, 0, 1, request.slice(0, 9)),
        (peer) => {
          const headers = new TextEncoder().encode(JSON.stringify({ a: 'x'.repeat(8_192) }))
          peer.send(frameKind.request, 0, 1, requestWith({ headers }))
        },
        (peer) => {
          peer.send(frameKind.request, 0, 1, pipe('flood'))
          peer.send(frameKind.item, 0, 1, jsonCodec.encode('without credit'))
        },
        (peer) => peer.stream.write(new Uint8Array(frameHeadBytes).fill(255)),
        (peer) => {
          for (let id = 1; id < 9; id++) peer.send(frameKind.request, moreFlag, id, request)
        },
      ]
      for (const [index, offence] of offences.entries()) {
        const peer = await rawPeer(runtime)
        if (index >= 2) peer.send(frameKind.hello, 0, 0, hello)
        offence(peer)
        await sleep(runtime.timers, 50)
        expect(peer.over(), `offence ${index}`).toBe(true)
        expect(observer.events.filter((name) => name === 'rpcProtocolViolated').length).toBe(
          index + 1,
        )
      }
      // One that sends a message without end is cut off at the limit, not at the end of memory.
      const endless = await rawPeer(runtime)
      endless.send(frameKind.hello, 0, 0, hello)
      endless.send(frameKind.request, moreFlag, 1, chunk)
      for (let sent = 0; sent < 6_000_000 && !endless.over(); sent += chunk.length) {
        endless.send(frameKind.continuation, moreFlag, 1, chunk)
        await sleep(runtime.timers, 1)
      }
      expect(endless.over()).toBe(true)
      client.close()
      await server.close()
    }))

  it('RP-6: whatever a caller sends into a stream, the server keeps nothing of it', () =>
    inVirtualTime(async (_, runtime) => {
      const { server, client, piped, observer } = await echoServer(runtime)
      const formats = fc.constantFrom(0, requestFlag.gzip, requestFlag.msgpack)
      await fc.assert(
        fc.property(streamFrames, formats, async (frames, flags) => {
          const peer = await rawPeer(runtime)
          peer.send(frameKind.hello, 0, 0, hello)
          peer.send(frameKind.request, 0, 1, pipe('echo', flags))
          await sleep(runtime.timers, 50)
          expect(piped.active).toBe(1)
          for (const [kind, body] of frames) peer.send(kind, 0, 1, body)
          await sleep(runtime.timers, 50)
          peer.stream.destroy()
          await sleep(runtime.timers, 50)
          expect(piped.active).toBe(0)
        }),
        fuzzing,
      )
      expect([...new Set(observer.events)].sort()).toEqual(['callFailed', 'rpcProtocolViolated'])
      expect(await client.echo('still here')).toBe('still here')
      client.close()
      await server.close()
    }))

  it('RP-6: whatever a server sends into a stream, the call ends, and any error is typed', () =>
    inVirtualTime(async (_, runtime) => {
      await fc.assert(
        fc.property(streamFrames, async (frames) => {
          const listener = await runtime.network.listen(ADDRESS, (stream) => {
            const peer = rawOn(stream)
            peer.send(frameKind.hello, 0, 0, hello)
            peer.send(frameKind.open, 0, 1, new Uint8Array(0))
            for (const [kind, body] of frames) peer.send(kind, 0, 1, body)
          })
          const source = changingSource([endpointAt(ADDRESS)])
          await using client = rpcClient(runtime, pipes, {
            source,
            balancer: rotation(),
            timeoutMs: 1_000,
          })
          const items = await client.echo(
            (async function* () {
              yield 1
            })(),
          )
          let failure: unknown
          try {
            for await (const _ of items);
          } catch (error) {
            failure = error
          }
          const mayEnd = frames.some(([kind]) => kind === frameKind.end)
          if (failure !== undefined || !mayEnd) expect(failure).toBeInstanceOf(HoldfastError)
          await listener.close()
        }),
        fuzzing,
      )
    }))

  it('RP-3: one that gives credit and never reads is cut off when the socket is full', () =>
    inVirtualTime(async (_, runtime) => {
      const { server, connections, made } = await echoServer(runtime)
      const peer = await rawPeer(runtime)
      peer.stream.pause(true)
      peer.send(frameKind.hello, 0, 0, hello)
      peer.send(frameKind.request, 0, 1, pipe('flood'))
      for (let round = 0; round < 200; round++) {
        await sleep(runtime.timers, 50)
        peer.send(frameKind.credit, 0, 1, Uint8Array.of(0, 1, 0, 0))
      }
      expect(connections()).toBe(0)
      expect(made()).toBeGreaterThan(100)
      expect(made()).toBeLessThan(400)
      await server.close()
    }))

  it('RP-3: one that sends a byte a second is cut off, within a frame and within a message', () =>
    inVirtualTime(async (_, runtime) => {
      const { server } = await echoServer(runtime)
      const [inFrame, inMessage] = [await rawPeer(runtime), await rawPeer(runtime)]
      for (const peer of [inFrame, inMessage]) peer.send(frameKind.hello, 0, 0, hello)
      inMessage.send(frameKind.request, moreFlag, 1, request)
      async function trickle(seconds: number): Promise<boolean[]> {
        for (let second = 0; second < seconds; second++) {
          inFrame.stream.write(Uint8Array.of(second === 2 ? 1 : 0))
          inMessage.send(frameKind.continuation, moreFlag, 1, Uint8Array.of(0))
          await sleep(runtime.timers, 1_000)
        }
        return [inFrame.over(), inMessage.over()]
      }
      expect(await trickle(24)).toEqual([false, false])
      expect(await trickle(2)).toEqual([true, false])
      expect(await trickle(65)).toEqual([true, true])
      await server.close()
    }))

  it('RP-6: a decompression bomb stops at a hundred times its size, or at the size of a message', () => {
    const text = 'x'.repeat(500_000)
    const codec = withCompression(jsonCodec, gzip(zlib), 1_000_000)
    const bomb = withFormat(payloadFormat.gzip, zlib.gzipSync(jsonCodec.encode(text)))
    expect(() => codec.decode(bomb)).toThrow(`more than ${100 * bomb.length} bytes`)
    const honest = codec.encode(text)
    expect([honest.length, codec.decode(honest) === text]).toEqual([5_002, true])
    expect(() => withCompression(jsonCodec, gzip(zlib), 9_999).decode(honest)).toThrow(
      'more than 9999',
    )
    const nested = withFormat(payloadFormat.gzip, zlib.gzipSync(honest, { level: 0 }))
    expect(() => codec.decode(nested)).toThrow()
  })

  it('RP-4: one that never says hello, or says no more, is let go', () =>
    inVirtualTime(async (_, runtime) => {
      const { server, client, connections } = await echoServer(runtime)
      const mute = await rawPeer(runtime)
      const sleeper = await rawPeer(runtime)
      sleeper.send(frameKind.hello, 0, 0, hello)
      await sleep(runtime.timers, 4_000)
      expect(connections()).toBe(2)
      await sleep(runtime.timers, 2_000)
      expect([mute.over(), sleeper.over()]).toEqual([true, false])
      // Asked after 15 s of silence, given 10 s to answer.
      await sleep(runtime.timers, 25_000)
      expect([sleeper.over(), connections()]).toEqual([true, 0])
      client.close()
      await server.close()
    }))

  it('RP-3: one that asks and never reads is refused, then cut off', () =>
    inVirtualTime(async (_, runtime) => {
      const observer = tally()
      const server = await rpcServer(runtime, {
        address: ADDRESS,
        observer,
        limits: { sendBytesMax: 100_000 },
      })
      let executed = 0
      server.serve(echo, {
        echo: () => {
          executed += 1
          return 'x'.repeat(50_000)
        },
      })
      const peer = await rawPeer(runtime)
      peer.send(frameKind.hello, 0, 0, hello)
      peer.stream.pause(true)
      let requestCount = 0
      const connected = (): boolean =>
        (observer.read('rpc')[0] as { connections: number }).connections === 1
      for (; requestCount < 50_000 && (requestCount < 20 || connected()); requestCount++) {
        peer.send(frameKind.request, 0, requestCount + 1, request)
        await sleep(runtime.timers, 5)
      }
      // The window of 256 KiB, and what may wait here, and nothing more.
      expect(executed).toBeGreaterThan(5)
      expect(executed).toBeLessThan(12)
      expect(connected()).toBe(false)
      expect(requestCount).toBeLessThan(50_000)
      await server.close()
    }))
})
