/**
 * What gRPC health checks know of a gateway. It outlives reloads, as the calls of `Watch` do.
 */
import type { Subscribers } from '../../../../core/runtime/notifier.ts'

export interface HealthState {
  isStopping: boolean
  /** Notified after a reload, and when the shutdown begins. Each open health or reflection call is a subscriber. */
  readonly changes: Subscribers
  /** These calls are public and may last, so they get only a part of the gateway's capacity. */
  readonly callsMax: number
  /** Whether the gRPC service of this full name has a process. `undefined`: it is not exposed. */
  isServed(service: string): Promise<boolean> | undefined
}
