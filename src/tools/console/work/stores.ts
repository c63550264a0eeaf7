/**
 * How sources reach the store: without creating a fallback file, and without taking the application's whole pool.
 */
import type { Port, Stores } from '../../../core/ports/driver.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'

/** `undefined` if no engine of the node offers the port. */
export async function findStore<Name extends Port>(
  node: HoldfastNode,
  port: Name,
): Promise<Stores[Name] | undefined> {
  return node.hasEngine(port) ? node.port(port) : node.sharedPort?.(port)
}

const readsMax = 4

/** `Promise.all(items.map(read))`, a few at a time. */
export async function readEach<Item, Result>(
  items: readonly Item[],
  read: (item: Item) => Promise<Result>,
): Promise<Result[]> {
  const results: Result[] = []
  for (let at = 0; at < items.length; at += readsMax)
    results.push(...(await Promise.all(items.slice(at, at + readsMax).map(read))))
  return results
}
