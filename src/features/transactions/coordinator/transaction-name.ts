/**
 * The names of transactions. Sagas and the coordinator store theirs apart, so under a shared name one id would take
 * effect twice.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'

/** @throws {InvalidArgumentError} another kind of transaction has this name. */
export function claimName(
  node: HoldfastNode,
  name: string,
  protocolName: 'saga' | 'coordinator' | 'choreography',
): void {
  const stop = async (): Promise<void> => {}
  const { signal } = new AbortController()
  node.part('global transaction', name, { way: protocolName }, () => ({
    signal,
    stop,
    [Symbol.asyncDispose]: stop,
  }))
}
