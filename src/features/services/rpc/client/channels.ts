/**
 * One channel for each endpoint that a client has used. It is created by the first call, and drained when the endpoint leaves
 * the list.
 */
import { ClosedError } from '../../../../core/errors/errors.ts'
import type { Observer } from '../../../../core/observability/observer.ts'
import { subscribers } from '../../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { Picker } from '../../balancing/picker.ts'
import type { Endpoint, EndpointSource } from '../../endpoint.ts'
import { type Channel, type ChannelOptions, createChannel } from './channel.ts'

export interface Channels extends Pick<EndpointSource, 'origin'> {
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

export function createChannels(runtime: Runtime, options: ChannelsOptions): Channels {
  const { source, balancer } = options
  const current = new Map<string, Channel>()
  /** Channels of removed endpoints that still have calls in flight. */
  const draining = new Set<Channel>()
  const changes = subscribers()
  let closed = false

  function update(): void {
    const endpoints = source.endpoints()
    balancer.update(endpoints)
    const listed = new Set(endpoints.map(({ id }) => id))
    for (const channel of draining) if (channel.active === 0) draining.delete(channel)
    for (const [id, channel] of current) {
      if (listed.has(id)) continue
      current.delete(id)
      channel.drain()
      if (channel.active > 0) draining.add(channel)
    }
    changes.notify()
  }

  const unsubscribe = source.subscribe(update)
  update()

  return {
    origin: source.origin,
    pick(exclude, key, lacking, prefers) {
      const choice = balancer.pick(exclude, key, lacking, prefers)
      if (choice === undefined) source.recheck?.()
      return choice
    },
    channel(endpoint) {
      if (closed) throw new ClosedError('the client was closed')
      const existing = current.get(endpoint.id)
      if (existing !== undefined) return existing
      const created = createChannel(runtime, endpoint, {
        ...options,
        peerNamespace: endpoint.server?.namespace,
        unreachable: () => source.recheck?.(),
      })
      current.set(endpoint.id, created)
      return created
    },
    subscribe: changes.add,
    describe: () =>
      [...current.values()].slice(0, shownMax).map((channel) => ({
        instance: channel.endpoint.instance,
        address: channel.endpoint.address,
        state: channel.state,
        active: channel.active,
      })),
    close() {
      closed = true
      unsubscribe()
      for (const channel of [...current.values(), ...draining]) channel.close()
      current.clear()
      draining.clear()
    },
  }
}
