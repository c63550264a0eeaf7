/**
 * Applies a caller's signal to a step that takes none, such as the shared opening of the shards or a read of their map.
 */
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import type { ShardSet } from '../map/shard-map.ts'

/** The step goes on after the caller has left, so it must apply nothing of the caller's operation. */
export function abortable<Result>(
  { node, name }: ShardSet,
  signal: AbortSignal | undefined,
  step: () => Promise<Result>,
  undo?: (result: Result) => unknown,
): Promise<Result> {
  if (signal === undefined) return step()
  const subject = `a call of the shards "${name}"`
  return limitCall(
    node.runtime,
    { subject, signal, outcome: 'not-applied', ...(undo && { undo }) },
    step,
  )
}
