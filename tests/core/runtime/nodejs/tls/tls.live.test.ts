/** TLS of the network: the same cases on real sockets and in a world, and attacks that only real sockets allow. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { type AddressInfo, connect as connectPlain } from 'node:net'
import { connect, createServer } from 'node:tls'
import { describe, expect, it, onTestFinished } from 'vitest'
import { nodeRuntime } from '../../../../../src/api/runtime/nodejs.ts'
import {
  type ByteStream,
  type NetworkTls,
  type Runtime,
  sleep,
} from '../../../../../src/api/runtime.ts'
import { certificateAuthority } from '../../../../../src/api/testing/engines.ts'
import { simulatedCertificate } from '../../../../../src/api/testing/simulator.ts'
import { inVirtualTime } from '../../../../../src/api/testing.ts'
import { parseAddress } from '../../../../../src/core/runtime/nodejs/network-address.ts'

type Body = (runtime: Runtime) => Promise<void>
const validUntil = new Date('2001-02-03')
const [ours, theirs] = [certificateAuthority(), certificateAuthority()]
const real = {
  name: 'real',
  async run(body: Body) {
    const runtime = nodeRuntime()
    await body(runtime).finally(() => runtime.close())
  },
  valid: (...names: string[]) => ours.issue(names),
  foreign: (name: string) => theirs.issue([name]),
  expired: (name: string) => ours.issue([name], { validUntil }),
}
const simulated: typeof real = {
  name: 'simulated',
  run: (body) => inVirtualTime((_, runtime) => body(runtime)),
  valid: (...names) => simulatedCertificate(names),
  foreign: (name) => simulatedCertificate([name], { authority: 'theirs' }),
  expired: (name) => simulatedCertificate([name], { validUntilMs: validUntil.getTime() }),
}

const keys = (...numbers: number[]) => ({
  scope: 'test',
  keys: numbers.map((number) => ({
    name: `key ${number}`,
    secret: new Uint8Array(32).fill(number),
  })),
})
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
const failure = (code: string, message: RegExp) => ({
  code,
  message: expect.stringMatching(message),
})

function textOf(stream: ByteStream): Promise<string> {
  let text = ''
  return new Promise((resolve, failed) =>
    stream.receive({
      data(chunk) {
        text += new TextDecoder().decode(chunk)
      },
      ended: () => resolve(text),
      failed,
    }),
  )
}

/** Its server speaks first, and says how much it has heard after the client has ended. */
async function fixture({ network, timers }: Runtime, tls: NetworkTls) {
  const refusals: string[] = []
  const accepted: ByteStream[] = []
  async function respond(stream: ByteStream): Promise<void> {
    accepted.push(stream)
    stream.write(bytes(`${stream.peerNames} sent `))
    const heard = await textOf(stream).catch(() => '')
    await sleep(timers, 1)
    stream.write(bytes(String(heard.length)))
    stream.end()
  }
  const { address } = await network.listen('127.0.0.1:0', respond, {
    tls,
    refused: (_, { message }) => refusals.push(message),
  })
  return {
    address,
    accepted,
    async refused(count: number) {
      while (refusals.length < count) await sleep(timers, 5)
      return refusals
    },
    async ask(own: NetworkTls | undefined, sizeBytes = 5) {
      const stream = await network.connect(address, {
        timeoutMs: 60_000,
        tls: own,
        serverName: 'stock',
      })
      stream.write(bytes('x'.repeat(sizeBytes)))
      await stream.drained()
      stream.end()
      return textOf(stream)
    },
  }
}

describe.each([real, simulated])('TLS on a $name network', ({ run, valid, foreign, expired }) => {
  const [stock, order] = [valid('stock'), valid('order')]

  it('SC-2: carries bytes both ways, half open too, and names the peer', () =>
    run(async (runtime) => {
      const { ask } = await fixture(runtime, stock)
      expect(await ask(valid('order', 'cart'), 3_000_000)).toBe('order,cart sent 3000000')
    }))

  it('SC-2: a client of another authority, with a key or without TLS is never accepted', () =>
    run(async (runtime) => {
      const { ask, accepted, refused } = await fixture(runtime, stock)
      await expect(ask({ ...foreign('order'), ca: order.ca })).rejects.toMatchObject(
        failure('unavailable', /no TLS connection/),
      )
      expect(await refused(1)).toEqual([expect.stringContaining('signed by tls.ca')])
      await expect(ask(keys(1))).rejects.toMatchObject({ code: 'unavailable' })
      await ask(undefined).catch(() => {})
      await refused(3)
      expect(accepted).toEqual([])
    }))

  it('SC-2: a server of another authority or name is refused, whatever else the options say', () =>
    run(async (runtime) => {
      const stranger = await fixture(runtime, { ...foreign('stock'), ca: order.ca })
      const careless = { ...order, rejectUnauthorized: false }
      await expect(stranger.ask(careless)).rejects.toMatchObject(
        failure('unavailable', /"stock" is not trusted/),
      )
      const other = await fixture(runtime, valid('mail'))
      await expect(other.ask(order)).rejects.toMatchObject(
        failure('unavailable', /\["mail"\]; expected .*stock/),
      )
    }))

  it('an own certificate that has expired or has no name is refused with value and expectation', () =>
    run(async (runtime) => {
      const named = failure(
        'configuration',
        /"stock" expired at 2001-02-03.*; expected one that is valid now/,
      )
      await expect(fixture(runtime, expired('stock'))).rejects.toMatchObject(named)
      const { ask } = await fixture(runtime, stock)
      await expect(ask(expired('stock'))).rejects.toMatchObject(named)
      await expect(ask(valid())).rejects.toMatchObject(failure('configuration', /subjectAltName/))
      await expect(ask({ ...order, cert: 'tls.crt' })).rejects.toMatchObject(
        failure('configuration', /tls.cert cannot be read/),
      )
    }))

  it('SC-2: a listener changes its authority while it runs, and outlives a reload that fails', () =>
    run(async (runtime) => {
      let current: typeof stock | undefined = stock
      const { ask, refused } = await fixture(runtime, async () => {
        await sleep(runtime.timers, 20)
        return current ?? Promise.reject(new Error('no such file'))
      })
      expect(await ask(order)).toBe('order sent 5')
      current = undefined
      await expect(ask(order)).rejects.toMatchObject({ code: 'unavailable' })
      expect(await refused(1)).toEqual([expect.stringContaining('no such file')])
      current = foreign('stock')
      const ca = order.ca + current.ca
      expect(await ask(() => ({ ...foreign('cart'), ca }))).toBe('cart sent 5')
      await expect(ask({ ...order, ca })).rejects.toMatchObject({ code: 'unavailable' })
    }))

  it('SC-3: the listener names a pre-shared key, and refuses other keys and scopes', () =>
    run(async (runtime) => {
      const { ask, accepted } = await fixture(runtime, keys(1, 2))
      const refusal = failure('configuration', /rejected our credentials/)
      await expect(ask(keys(3, 1))).rejects.toMatchObject(refusal)
      await expect(ask({ ...keys(1), scope: 'other' })).rejects.toMatchObject(refusal)
      await expect(ask(order)).rejects.toMatchObject({ code: 'unavailable' })
      expect(accepted).toEqual([])
      const renamed = keys(2).keys.map((key) => ({ ...key, name: 'key 1' }))
      expect(await ask({ scope: 'test', keys: renamed })).toBe('key 2 sent 5')
    }))
})

describe('TLS against peers that are not ours', () => {
  const [stock, order] = [real.valid('stock'), real.valid('order')]

  async function foreignServer(options: Parameters<typeof createServer>[0]): Promise<string> {
    const server = createServer(options, (socket) =>
      socket.on('error', () => {}).end(Uint8Array.of(1)),
    )
    await once(server.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => void server.close())
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  it('accepts a pre-shared key with what an editor adds to it', () =>
    real.run(async (runtime) => {
      const key = (text) => ({ scope: 'test', keys: [{ name: 'key', secret: bytes(text) }] })
      const secret = 'only-for-this-test-0123456789'
      const { ask } = await fixture(runtime, key(`${secret}\r`))
      for (const saved of [secret, `\uFEFF${secret}\n`]) {
        expect(await ask(key(saved))).toBe('key sent 5')
      }
      await expect(ask(key(`${secret}0`))).rejects.toMatchObject({ code: 'configuration' })
    }))

  it('names the expired certificate of a server', () =>
    real.run(async ({ network }) => {
      const address = await foreignServer(real.expired('stock'))
      await expect(
        network.connect(address, { timeoutMs: 60_000, tls: order, serverName: 'stock' }),
      ).rejects.toMatchObject(failure('unavailable', /"stock" expired at 2001-02-03.*; expected/))
    }))

  it('SC-2: refuses clients with an expired certificate, a nameless one, none, or TLS 1.2', () =>
    real.run(async (runtime) => {
      const { address, accepted, refused } = await fixture(runtime, stock)
      for (const own of [
        real.expired('order'),
        real.valid(),
        {},
        { ...order, maxVersion: 'TLSv1.2' as const },
      ]) {
        connect({ ...parseAddress(address), ca: order.ca, servername: 'stock', ...own })
          .on('error', () => {})
          .resume()
      }
      expect(await refused(4)).toContainEqual(expect.stringContaining('CERT_HAS_EXPIRED'))
      expect(accepted).toEqual([])
    }))

  it('SC-3: neither a certificate nor an overheard identity stands in for a pre-shared key', () =>
    real.run(async (runtime) => {
      let identity = ''
      const impostor = await foreignServer({
        ...stock,
        pskCallback(_, offered) {
          identity = offered
          return null
        },
      })
      await expect(
        runtime.network.connect(impostor, { timeoutMs: 60_000, tls: keys(1), serverName: 'stock' }),
      ).rejects.toMatchObject({ code: 'unavailable' })
      const { address, accepted, refused } = await fixture(runtime, keys(1))
      connect({
        ...parseAddress(address),
        pskCallback: () => ({ identity, psk: Buffer.alloc(32) }),
      }).on('error', () => {})
      expect(await refused(1)).toEqual([expect.stringContaining('binder does not verify')])
      expect(accepted).toEqual([])
    }))

  it('gives up on a silent server, and drops a client that hangs up without waiting for the time limit', () =>
    real.run(async (runtime) => {
      const silent = await runtime.network.listen('127.0.0.1:0', () => {})
      await expect(
        runtime.network.connect(silent.address, { timeoutMs: 100, tls: order }),
      ).rejects.toThrow('in 100 ms')
      const { address, refused } = await fixture(runtime, stock)
      connectPlain(parseAddress(address))
        .on('error', () => {})
        .end()
        .resume()
      expect(await refused(1)).toEqual([expect.not.stringContaining('no handshake in')])
    }))

  it('refuses a key of another certificate at the start', () =>
    real.run(async (runtime) => {
      await expect(fixture(runtime, { ...stock, key: order.key })).rejects.toMatchObject(
        failure('configuration', /expected the key of tls.cert/),
      )
    }))

  it('loads node:tls only when it is used', () => {
    const program = `import { nodeRuntime } from 'holdfast/runtime/nodejs'
      const runtime = nodeRuntime()
      for (const tls of [undefined, { scope: 'test', keys: [] }]) {
        await runtime.network.listen('127.0.0.1:0', () => {}, { tls })
        console.log(String(process.moduleLoadList.includes('NativeModule tls')))
      }
      await runtime.close()`
    expect(
      execFileSync(process.execPath, ['--input-type=module'], { input: program, encoding: 'utf8' }),
    ).toBe('false\ntrue\n')
  })
})
