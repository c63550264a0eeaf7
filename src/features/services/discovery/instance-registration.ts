/**
 * Keeps one instance's entry in the registry until the instance leaves. After a lost session it registers as the same
 * endpoint, so consumers see no flapping.
 */
import type { Observer } from '../../../core/observability/observer.ts'
import type { SharedSession } from '../../../core/primitives/registration/shared-session.ts'
import type { Endpoint } from '../endpoint.ts'
import {
  encodeEntry,
  endpointId,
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
  /** Whether the registry has the current entry, as far as this process knows. */
  readonly isRegistered: boolean
  /**
   * Changes the weight, or replaces the metadata. It resolves once the registry has the change, which may take as long as an
   * outage. Aborting the wait does not cancel the change.
   * @throws {CancelledError}
   * @throws {ClosedError}
   * @throws {InvalidArgumentError}
   */
  update(
    change: Partial<Pick<Endpoint, 'weight' | 'metadata'>>,
    signal?: AbortSignal,
  ): Promise<void>
  /**
   * Deregisters. Call it first in a shutdown, and give consumers time to notice before draining. Safe to repeat.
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
  const { address } = options
  let { weight, metadata } = options
  const value = (): string => encodeEntry({ address, weight, metadata, server })
  const entry = session.register({ prefix: servicePrefix(service), name: instance, value: value() })

  let leaving: Promise<boolean> | undefined

  async function deregister(): Promise<boolean> {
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
      const { weight: newWeight = weight, metadata: newMetadata = metadata } = change
      requireEndpoint({ address, weight: newWeight, metadata: newMetadata })
      weight = newWeight
      metadata = newMetadata
      entry.change(value())
      await entry.registered(updateSignal)
    },
    leave() {
      leaving ??= deregister()
      return leaving
    },
  }
}
