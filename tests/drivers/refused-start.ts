/**
 * A test fixture: what `node.start()` says when its engine is set up in a way that cannot work.
 */
import { lock } from '../../src/api/coordination.ts'
import type { Driver } from '../../src/core/ports/driver.ts'
import { holdfast } from '../../src/index.ts'

/** @returns the error, or `started`. */
export async function startWith(leases: Driver<'leases'>, namespace = 'shop'): Promise<unknown> {
  const node = holdfast({ namespace, leases, observe: [] })
  lock(node, 'invoice', { ttlMs: 10_000 })
  try {
    await node.start()
    return 'started'
  } catch (error) {
    return error
  } finally {
    await node.stop()
  }
}
