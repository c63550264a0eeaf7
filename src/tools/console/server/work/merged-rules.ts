/**
 * Merges the dynamic rules of several services, which may share a store or have separate ones.
 */
import type { RuleChange, RuleTarget } from '../../../../features/rules/types.ts'
import type { OperatorRules } from '../../work/rules/types.ts'
import { type Provider, queryAll } from './store-directory.ts'

export function createMergedRules(providers: () => readonly Provider[]): OperatorRules {
  const readAll = () =>
    queryAll(providers(), async ({ work: { rules } }) => ({ rules, targets: await rules.list() }))

  /** One service for each store that has the target, or else the one with the most targets, which refuses it. */
  async function locate(target: string): Promise<readonly OperatorRules[]> {
    const all = await readAll()
    const owners = new Map<string, OperatorRules>()
    for (const { rules, targets } of all) {
      const found = targets.find((each) => each.target === target)
      // Services that share a store list the same processes.
      if (found) owners.set(found.processes.map(({ process }) => process).join(), rules)
    }
    if (owners.size > 0) return [...owners.values()]
    all.sort((a, b) => b.targets.length - a.targets.length)
    return all.slice(0, 1).map(({ rules }) => rules)
  }

  return {
    async list() {
      const merged = new Map<string, RuleTarget>()
      for (const next of (await readAll()).flatMap(({ targets }) => targets)) {
        const known = merged.get(next.target)
        merged.set(next.target, known === undefined ? next : withProcesses(known, next))
      }
      return [...merged.values()]
    },
    async history() {
      const all = (await queryAll(providers(), ({ work }) => work.rules.history())).flat()
      const distinct = new Map(all.map((change) => [JSON.stringify(change), change]))
      return [...distinct.values()].sort((a, b) => b.atMs - a.atMs)
    },
    async set(request) {
      const owners = await locate(Object(request).target)
      const [change] = await Promise.all(owners.map((rules) => rules.set(request)))
      return change as RuleChange
    },
    async unset(request) {
      const owners = await locate(Object(request).target)
      return (await Promise.all(owners.map((rules) => rules.unset(request)))).includes(true)
    },
  }
}

function withProcesses(known: RuleTarget, { processes }: RuleTarget): RuleTarget {
  const names = new Set(known.processes.map(({ process }) => process))
  const added = processes.filter(({ process }) => !names.has(process))
  return { ...known, processes: [...known.processes, ...added] }
}
