/**
 * Workers stop together, and the code that one drains may still send through another.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'

/**
 * A worker that stops with its node stays registered, and stores messages until the node has stopped.
 * @throws {ClosedError} the node has stopped, or the part was stopped alone or replaced.
 */
export function requireOpenSender(
  node: HoldfastNode,
  kind: string,
  name: string,
  stopped: AbortSignal,
): void {
  if (stopped.aborted && node.findPart(kind, name)?.signal !== stopped) throw stopped.reason
}
