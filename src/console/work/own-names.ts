/**
 * Hides the work of other namespaces. A store that lists the queues of `shop` also finds those of `shop:eu`.
 */
import type { HoldfastNode } from '../../ports/node.ts'
import type { WorkSource } from './contract.ts'

export function withOwnNames(node: HoldfastNode, kind: string, source: WorkSource): WorkSource {
  const isForeign = (name: string) => node.nameClaims?.isForeign(kind, name)
  async function own<Named extends { readonly name: string }>(
    all: readonly Named[],
  ): Promise<readonly Named[]> {
    const foreign = await Promise.all(all.map(({ name }) => isForeign(name)))
    return all.filter((_, index) => !foreign[index])
  }
  return {
    ...source,
    names: async () => own(await source.names()),
    find: async (id) => own(await source.find(id)),
    list: async (name, query) =>
      (await isForeign(name)) ? { entries: [] } : source.list(name, query),
    show: async (name, id) => ((await isForeign(name)) ? undefined : source.show(name, id)),
    act: async (name, action, target) =>
      (await isForeign(name))
        ? { applied: 0, skipped: target.ids?.length ?? 0 }
        : source.act(name, action, target),
  }
}
