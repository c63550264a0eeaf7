/**
 * Registration of an instance: one entry in the registry, kept as the instance wants it, until the instance says that it
 * leaves. Consumers see no flap after a lost session: it is still the same endpoint.
 */
import type { Observer } from '../../observability/observer.ts'
import type { SharedSession } from '../../primitives/registration/shared-session.ts'
import type { Endpoint } from '../endpoint.ts'
import {
  endpointId,
  entryValue,
  requireEndpoint,
  requireSegment,
  servicePrefix,
} from './service-entry.ts'

export interface InstanceRegistrationOptions extends Pick<Endpoint, 'server'> {
  /** 1 to 100 characters, no `/`. */
  readonly service: string
  /** The instance's name, stable over restarts, 1 to 100 characters, no `/`: `order-1`. */
  readonly instance: string
  /** `host:port`, as consumers reach it. */
  readonly address: string
  /** 0 (drained) to 1_000. */
  readonly weight: number
  /** Version, zone, tags. At most 32 pairs, 4_096 characters together. */
  readonly metadata: Endpoint['metadata']
  readonly observer: Observer
  /** Stops waiting for the first registration. */
  readonly signal?: AbortSignal
}

export interface InstanceRegistration {
  /** The id of the endpoint as consumers see it. */
  readonly id: string
  /** Is the entry in the registry as wished, as far as this process knows? Computed when asked. */
  readonly isRegistered: boolean
  /**
   * Changes weight or metadata (replaced as a whole) in place. Resolves once the registry has it, which
   * may take as long as an outage; the wish stands even if the wait is aborted.
   * @throws {CancelledError} @throws {ClosedError} @throws {InvalidArgumentError}
   */
  update(
    change: Partial<Pick<Endpoint, 'weight' | 'metadata'>>,
    signal?: AbortSignal,
  ): Promise<void>
  /**
   * The first step of a shutdown. Then give the news time to spread, finish what runs, and exit. Safe to repeat.
   * @returns `false` if it was no longer registered.
   */
  leave(): Promise<boolean>
}

/**
 * Resolves when the instance is registered for the first time; while the registry is away it keeps trying.
 *
 * Events: `instanceRegistered`, `instanceDeregistered`.
 *
 * @throws {CancelledError} `signal` aborted first; nothing is left behind, or lapses with the session.
 * @throws {InvalidArgumentError}
 */
export async function registerInstance(
  session: SharedSession,
  options: InstanceRegistrationOptions,
): Promise<InstanceRegistration> {
  const { service, instance, server, observer, signal } = options
  requireSegment('service', service)
  requireSegment('instance', instance)
  requireEndpoint(options)
  let { address, weight, metadata } = options
  const value = (): string => entryValue({ address, weight, metadata, server })
  const entry = session.register({ prefix: servicePrefix(service), name: instance, value: value() })

  let leaving: Promise<boolean> | undefined

  async function goAway(): Promise<boolean> {
    const wasListed = await entry.leave()
    observer.event('instanceDeregistered', { service, instance })
    return wasListed
  }

  try {
    await entry.registered(signal)
  } catch (error) {
    await entry.leave()
    throw error
  }
  observer.event('instanceRegistered', { service, instance, address })
  return {
    id: endpointId(instance, entry.id ?? ''),
    get isRegistered() {
      return entry.isRegistered
    },
    async update(change, updateSignal) {
      const next = { address, weight, metadata, ...change }
      requireEndpoint(next)
      ;({ address, weight, metadata } = next)
      entry.change(value())
      await entry.registered(updateSignal)
    },
    leave() {
      leaving ??= goAway()
      return leaving
    },
  }
}
