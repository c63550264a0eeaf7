/**
 * The commands `profile/cpu` and `profile/heap`. Every node on the real runtime registers them, and they require `act` access.
 */
import type { HoldfastNode } from '../core/ports/node.ts'

export function registerProfileCommands(node: HoldfastNode): void {
  const disposers = (['cpu', 'heap'] as const).map((kind) =>
    node.observer.command(`profile/${kind}`, { access: 'act' }, async (input, { signal }) => {
      const { record } = await import('../core/observability/profiling/v8/recorder.ts')
      return record(node, kind, input, signal)
    }),
  )
  node.signal.addEventListener('abort', () => {
    for (const dispose of disposers) dispose()
  })
}
