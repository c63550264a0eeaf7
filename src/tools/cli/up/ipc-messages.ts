/**
 * The IPC messages between the supervisor and its children. If the channel closes, the supervisor has died, and the child
 * shuts down gracefully.
 */
import type { CommandRequest, CommandResult } from '../../../core/observability/publications.ts'

export type FromChild =
  | { readonly type: 'ready'; readonly httpAddress?: string }
  | { readonly type: 'snapshots'; readonly request: number; readonly sections: Sections }
  | { readonly type: 'commanded'; readonly request: number; readonly result: CommandResult }

export type ChildRequest =
  { readonly type: 'snapshot' } | ({ readonly type: 'command' } & CommandRequest)

export type ToChild = ChildRequest & { readonly request: number }

/** Snapshots by section, as observability published them. */
export type Sections = Readonly<Record<string, unknown>>
