/**
 * Dynamic rules as lines for a terminal.
 */
import type { RuleChange, RuleSetting, RuleTarget } from '../../../features/rules/types.ts'
import { formatRuleValues } from '../../../features/rules/value-text.ts'
import { joinFields } from '../work/format.ts'

const formatTime = (atMs: number): string => `${new Date(atMs).toISOString().slice(0, 19)}Z`
const formatExpiry = (atMs: number | undefined): string =>
  atMs === undefined ? 'until unset' : `until ${formatTime(atMs)}`

export function formatChange(change: RuleChange): string {
  const { action, target, values, by, atMs, expiresAtMs } = change
  const expiry = action === 'set' ? formatExpiry(expiresAtMs) : ''
  return joinFields(formatTime(atMs), action, target, formatRuleValues(values), `by ${by}`, expiry)
}

export function formatTarget({ target, settings, processes }: RuleTarget): readonly string[] {
  const fromCode = settings
    .filter(({ override, codeValues }) => override === undefined && codeValues.length > 0)
    .map(({ name, codeValues }) => `${name}=${codeValues.join('|')}`)
  const circuits = (['open', 'half-open', 'closed'] as const).flatMap((state) => {
    const names = processes.filter(({ circuit }) => circuit === state).map(({ process }) => process)
    return names.length === 0 ? [] : `circuit ${state} in ${names.join(', ')}`
  })
  const errors = processes.flatMap(({ process, errors }) =>
    errors.map((error) => `not applied in ${process}: ${error}`),
  )
  const details = [...settings.flatMap(formatOverride), ...circuits, ...errors]
  if (processes.length === 0) details.push('no running process has this target')
  return [joinFields(target, fromCode.join(' ')), ...details.map((line) => `  ${line}`)]
}

function formatOverride({ name, codeValues, override }: RuleSetting): readonly string[] {
  if (override === undefined) return []
  const { value, by, expiresAtMs } = override
  const code = codeValues.length === 0 ? '' : `(code: ${codeValues.join('|')})`
  return [joinFields(`override ${name}=${value}`, code, `by ${by}`, formatExpiry(expiresAtMs))]
}
