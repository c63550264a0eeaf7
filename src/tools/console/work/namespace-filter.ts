/**
 * Hides the work of other namespaces. A store that lists the queues of `shop` also finds those of `shop:eu`.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { skipAll } from './batches.ts'
import { gone } from './results.ts'
import type { WorkSource } from './types.ts'

export function withNamespaceFilter(
  node: HoldfastNode,
  kind: string,
  source: WorkSource,
): WorkSource {
  const isForeign = (name: string) => node.nameClaims?.isForeign(kind, name)
  async function dropForeign<Named extends { readonly name: string }>(
    items: readonly Named[],
  ): Promise<readonly Named[]> {
    const foreign = await Promise.all(items.map(({ name }) => isForeign(name)))
    return items.filter((_, index) => !foreign[index])
  }
  return {
    ...source,
    names: async () => dropForeign(await source.names()),
    find: async (id) => dropForeign(await source.find(id)),
    list: async (name, query) =>
      (await isForeign(name)) ? { entries: [] } : source.list(name, query),
    show: async (name, id, revision) =>
      (await isForeign(name)) ? undefined : source.show(name, id, revision),
    act: async (name, action, target) =>
      (await isForeign(name)) ? skipAll(target, gone) : source.act(name, action, target),
  }
}
