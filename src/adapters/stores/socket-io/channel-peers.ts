/**
 * Discovery of the other servers. Socket.IO knows only those that it has recently heard from, so a new adapter knows none, and
 * neither does one in an outage. A ping follows the adapter's greeting, so each pong follows that process's reply to it.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export type PeerMessage =
  { readonly ping: string } | { readonly pong: string; readonly from: string }

export interface ChannelPeers {
  onHeads(heads: ReadonlyMap<string, number>): void
  receive(message: PeerMessage): void
  /** Resolves when everything that the live processes sent before the call has arrived. It never rejects. */
  catchUp(): Promise<void>
  /**
   * Returns a function that greets the other processes, at first and after an outage. It returns a promise until they have
   * replied. That promise never rejects, and stays pending during an outage.
   */
  discovery(greet: () => void): () => Promise<void> | undefined
}

/** Socket.IO sends a heartbeat every five seconds, and forgets a server after ten. */
const silentMsMax = 10_000
const pollGapMsMax = 4_000
const pongTimeoutMs = 5_000
const checkEveryMs = 20

export function createChannelPeers(
  { clock, timers }: Runtime,
  ownId: string,
  signal: AbortSignal,
  publish: (message: PeerMessage) => void,
): ChannelPeers {
  /** Each sender's head, which is the number of its last batch, and when that last changed. See `channel-format.ts`. */
  const peers = new Map<string, { readonly head: number; readonly changedAtMs: number }>()
  /** The processes that have not replied, by ping. */
  const pending = new Map<string, Set<string>>()
  let polledAtMs = Number.NEGATIVE_INFINITY
  /** Increases at the first poll, and after each outage. */
  let epoch = 0
  let pings = 0
  const isPolling = (): boolean => clock.monotonicMs() - polledAtMs < pollGapMsMax

  /**
   * A negative head is that of a sender that is stopping. The time is that of the last poll, so an outage here kills no peer.
   */
  function isAlive(id: string): boolean {
    const peer = peers.get(id)
    return peer !== undefined && peer.head > 0 && polledAtMs - peer.changedAtMs < silentMsMax
  }

  async function waitWhile(condition: () => boolean): Promise<void> {
    while (!signal.aborted && condition()) await sleep(timers, checkEveryMs)
  }

  async function pingAll(): Promise<void> {
    const ping = `${ownId}/${pings++}`
    const missing = new Set(peers.keys())
    const deadlineMs = clock.monotonicMs() + pongTimeoutMs
    pending.set(ping, missing)
    publish({ ping })
    await waitWhile(() => polledAtMs < deadlineMs && [...missing].some(isAlive))
    pending.delete(ping)
  }

  return {
    onHeads(heads) {
      if (!isPolling()) {
        epoch += 1
        peers.clear()
      }
      polledAtMs = clock.monotonicMs()
      for (const id of peers.keys()) if (!heads.has(id)) peers.delete(id)
      for (const [id, head] of heads)
        if (peers.get(id)?.head !== head) peers.set(id, { head, changedAtMs: polledAtMs })
    },
    receive(message) {
      if ('ping' in message) publish({ pong: message.ping, from: ownId })
      else pending.get(message.pong)?.delete(message.from)
    },
    async catchUp() {
      if ([...peers.keys()].some(isAlive)) await pingAll()
    },
    discovery(greet) {
      let greetedEpoch = 0
      let running: Promise<void> | undefined
      async function discover(): Promise<void> {
        do {
          await waitWhile(() => !isPolling())
          if (signal.aborted) break
          greetedEpoch = epoch
          greet()
          await pingAll()
        } while (greetedEpoch !== epoch)
        running = undefined
      }
      return () => {
        if (greetedEpoch !== epoch || !isPolling()) running ??= discover()
        return running
      }
    },
  }
}
