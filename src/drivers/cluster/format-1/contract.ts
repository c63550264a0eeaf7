/**
 * The state of a cluster of release 0.1.
 */

import type { ClientSessions } from '../../../core/protocols/sessions/sessions.ts'
import type { OrderedMap } from '../state-machine/ordered-map.ts'
import type { Keyspace } from './keyspace.ts'

export interface State {
  clusterId: string
  timeMs: number
  clockTerm: number
  readonly doors: Map<string, string>
  readonly sessions: ClientSessions<string>
  readonly keyspaces: OrderedMap<Keyspace>
  /** A backup that is being restored. */
  restoring: { readonly id: string; readonly texts: readonly string[] } | undefined
}
