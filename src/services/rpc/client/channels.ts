/**
 * One channel for each endpoint that a client has used. It is created by the first call, and drained when the endpoint leaves
 * the list.
 */
import { ClosedError } from '../../../errors.ts'
import type { Observer } from '../../../observability/observer.ts'
import { subscribers } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Picker } from '../../balancing/picker.ts'
import type { Endpoint, EndpointSource } from '../../endpoint.ts'
import { type Channel, type ChannelOptions, channel } from './channel.ts'

export interface Channels {
  readonly pick: Picker['pick']
  channel(endpoint: Endpoint): Channel
  /**
   * Calls back after each change of the list.
   * @returns a function that unsubscribes.
   */
  subscribe(changed: () => void): () => void
  describe(): unknown
  close(): void
}

export interface ChannelsOptions extends ChannelOptions {
  readonly source: EndpointSource
  readonly balancer: Picker
  readonly observer: Observer
}

/** How many channels the snapshot shows. */
const shownMax = 100

export function channels(runtime: Runtime, options: ChannelsOptions): Channels {
  const { source, balancer } = options
  const current = new Map<string, Channel>()
  /** Channels of removed endpoints that still have calls in flight. */
  const leaving = new Set<Channel>()
  const changes = subscribers()
  let closed = false

  function update(): void {
    const endpoints = source.endpoints()
    balancer.update(endpoints)
    const listed = new Set(endpoints.map(({ id }) => id))
    for (const each of leaving) if (each.active === 0) leaving.delete(each)
    for (const [id, each] of current) {
      if (listed.has(id)) continue
      current.delete(id)
      each.leave()
      if (each.active > 0) leaving.add(each)
    }
    changes.notify()
  }

  const unsubscribe = source.subscribe(update)
  update()

  return {
    pick: (exclude, key, lacking) => balancer.pick(exclude, key, lacking),
    channel(endpoint) {
      if (closed) throw new ClosedError('the client was closed')
      const known = current.get(endpoint.id)
      if (known !== undefined) return known
      const made = channel(runtime, endpoint, {
        ...options,
        peerNamespace: endpoint.server?.namespace,
        unreachable: () => source.recheck?.(),
      })
      current.set(endpoint.id, made)
      return made
    },
    subscribe: changes.add,
    describe: () =>
      [...current.values()].slice(0, shownMax).map((each) => ({
        instance: each.endpoint.instance,
        address: each.endpoint.address,
        state: each.state,
        active: each.active,
      })),
    close() {
      closed = true
      unsubscribe()
      for (const each of [...current.values(), ...leaving]) each.close()
      current.clear()
      leaving.clear()
    },
  }
}
