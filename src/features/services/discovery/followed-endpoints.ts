/**
 * Followed endpoints: a list that is kept up to date from somewhere, be it the registry, DNS or a function.
 */
import type { EndpointSource } from '../endpoint.ts'

export interface FollowedEndpoints extends EndpointSource {
  /**
   * Resolves once anything is known; the list may be empty.
   * @throws {CancelledError} @throws {ClosedError}
   */
  ready(signal?: AbortSignal): Promise<void>
  /** The last list stays readable. Safe to repeat. */
  close(): Promise<void>
}
