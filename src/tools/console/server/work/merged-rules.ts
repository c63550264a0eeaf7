/**
 * Merges the dynamic rules of several services, which may share a store or have separate ones.
 */
import type { RuleChange, RuleTarget } from '../../../../features/rules/types.ts'
import type { OperatorRules, UnsetRuleRequest } from '../../work/rules/types.ts'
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

  /** The page shows the overrides of the first store, so only that one can check what the operator saw. */
  async function changeAll<Request extends UnsetRuleRequest, Result>(
    request: Request,
    change: (rules: OperatorRules, request: Request) => Promise<Result>,
  ): Promise<Result[]> {
    const [first, ...others] = await locate(Object(request).target)
    if (first === undefined) return []
    const result = await change(first, request)
    const unchecked = { ...request, seen: undefined }
    return [result, ...(await Promise.all(others.map((rules) => change(rules, unchecked))))]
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
    set: async (request) =>
      (await changeAll(request, (rules, each) => rules.set(each)))[0] as RuleChange,
    unset: async (request) =>
      (await changeAll(request, (rules, each) => rules.unset(each))).includes(true),
  }
}

function withProcesses(known: RuleTarget, { processes }: RuleTarget): RuleTarget {
  const names = new Set(known.processes.map(({ process }) => process))
  const added = processes.filter(({ process }) => !names.has(process))
  return { ...known, processes: [...known.processes, ...added] }
}
