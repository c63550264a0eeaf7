/**
 * Joins the reports of the processes and the overrides into the list that operators see.
 */
import type { Report } from './reports.ts'
import { settingsOf } from './settings.ts'
import type { StoredOverride } from './stored-rules.ts'
import type { RuleOverride, RuleProcess, RuleTarget } from './types.ts'

interface Draft {
  readonly settings: Map<string, { readonly codeValues: Set<number>; override?: RuleOverride }>
  readonly processes: RuleProcess[]
}

export function listTargets(
  reports: readonly Report[],
  overrides: readonly StoredOverride[],
): readonly RuleTarget[] {
  const drafts = new Map<string, Draft>()
  const draftOf = (target: string): Draft =>
    drafts.getOrInsertComputed(target, () => ({ settings: new Map(), processes: [] }))
  const settingOf = (target: string, name: string) =>
    draftOf(target).settings.getOrInsertComputed(name, () => ({ codeValues: new Set<number>() }))

  for (const { process, atMs, targets } of reports.toSorted((a, b) =>
    compare(a.process, b.process),
  )) {
    for (const report of targets) {
      const { target, circuit, errors = [] } = report
      draftOf(target).processes.push({
        process,
        reportedAtMs: atMs,
        ...(circuit && { circuit }),
        errors,
      })
      for (const { name, codeValue } of settingsOf(report)) {
        const { codeValues } = settingOf(target, name)
        if (codeValue !== undefined) codeValues.add(codeValue)
      }
    }
  }
  for (const { target, name, ...override } of overrides) settingOf(target, name).override = override

  const overridden = new Set(overrides.map(({ target }) => target))
  const rank = (target: string): string =>
    `${overridden.has(target) ? 0 : 1}${target.startsWith('instance/') ? 1 : 0}${target}`
  return [...drafts]
    .sort(([a], [b]) => compare(rank(a), rank(b)))
    .map(([target, { settings, processes }]) => ({
      target,
      settings: [...settings].map(([name, setting]) => ({
        name,
        ...setting,
        codeValues: [...setting.codeValues],
      })),
      processes,
    }))
}

const compare = (a: string, b: string): number => Number(a > b) - Number(a < b)
