import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { nodeRuntime } from '../../../../../../src/api/runtime/nodejs.ts'
import { silentObserver } from '../../../../../../src/core/observability/observer.ts'
import { memberNetwork } from '../../../../../../src/core/protocols/hosts/raft/transport/member-network.ts'
import type { Network } from '../../../../../../src/core/runtime/network.ts'
import { parseAddress } from '../../../../../../src/core/runtime/nodejs/network-address.ts'
import { clientRuntime } from '../../../../../../src/drivers/cluster/client-network.ts'

const secret = 'a secret of more than sixteen bytes'

/** A member behind a proxy that holds each connection for `delayMs`. */
async function slowMember(delayMs: number) {
  const runtime = nodeRuntime()
  const seen: string[] = []
  const note = (name: string): void => void seen.push(name)
  const observer = { ...silentObserver, event: note, count: note }
  const networkWith = (text: string) =>
    memberNetwork({ runtime, observer, clusterId: 'shop', secrets: [Buffer.from(text)] }) as Network
  const { address } = await networkWith(secret).listen('127.0.0.1:0', () => {})
  const proxy = createServer({ pauseOnConnect: true }, (near) => {
    near.on('error', () => {})
    runtime.timers.schedule(delayMs, () => {
      const far = connect(parseAddress(address)).on('error', () => {})
      near.pipe(far).pipe(near)
    })
  }).listen(0, '127.0.0.1')
  await once(proxy, 'listening')
  onTestFinished(async () => {
    proxy.close()
    await runtime.close()
  })
  return {
    runtime,
    seen,
    networkWith,
    address: `127.0.0.1:${(proxy.address() as AddressInfo).port}`,
  }
}

describe('a TLS handshake', () => {
  it.each(['member', 'client'])(
    'of a %s gets more time if it is slow, and is not called a refusal',
    async (kind) => {
      const { runtime, seen, networkWith, address } = await slowMember(300)
      const network =
        kind === 'member'
          ? networkWith(secret)
          : clientRuntime(runtime, { secret, clusterId: 'shop' }).network
      const attempt = (): Promise<unknown> => network.connect(address, { timeoutMs: 100 })
      await expect(attempt()).rejects.toThrow('in 100 ms')
      await vi.waitFor(attempt, { timeout: 20_000 })
      await vi.waitFor(() => expect(seen).not.toEqual([]), { timeout: 20_000 })
      expect(new Set(seen)).toEqual(new Set(['raftHandshakeUnfinished']))
    },
  )

  it('with a wrong secret is a refusal', async () => {
    const { seen, networkWith, address } = await slowMember(0)
    await expect(
      networkWith(`not ${secret}`).connect(address, { timeoutMs: 20_000 }),
    ).rejects.toThrow('rejected our credentials')
    await vi.waitFor(() => expect(seen).toEqual(['raftStrangersRefused', 'raftStrangerRefused']), {
      timeout: 20_000,
    })
  })
})
