/**
 * What tests of jobs share: input files, results as a list, and what a job has left in the store.
 */
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'

export const asLines = (records: readonly unknown[]): string =>
  records.map((record) => JSON.stringify(record)).join('\n')

export const total = (_key: string, values: Iterable<number>): number =>
  [...values].reduce((sum, value) => sum + value)

export async function writeFile(
  { disk }: Runtime,
  path: string,
  content: string | Uint8Array,
): Promise<void> {
  const file = await disk.open(path, 'create')
  await file.writeAt(0, typeof content === 'string' ? new TextEncoder().encode(content) : content)
  await file.close()
}

export async function listed<Element>(elements: AsyncIterable<Element>): Promise<Element[]> {
  const list: Element[] = []
  for await (const element of elements) list.push(element)
  return list
}

/** The sequential oracle: the values of each key in their order, and the keys in theirs. */
export function grouped<Value>(pairs: readonly (readonly [string, Value])[]): [string, Value[]][] {
  const groups = new Map<string, Value[]>()
  for (const [key, value] of pairs) {
    if (!groups.get(key)?.push(value)) groups.set(key, [value])
  }
  return [...groups].sort(([one], [other]) => (one < other ? -1 : 1))
}

export async function recordKeys(node: HoldfastNode, ...spaces: string[]): Promise<string[]> {
  const records = await node.port('records')
  const pages = await Promise.all(spaces.map((space) => records.list(space, { limit: 1_000 })))
  return pages.flat().map(({ key }) => key)
}
