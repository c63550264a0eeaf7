/**
 * The manual's table of features and rules.
 */
import type { Probe } from '../probe.ts'
import { rules } from '../rules/index.ts'
import { isRequired, plan, probes, type Rule } from './plan.ts'

const distinct = (values) => [...new Set(values.filter(Boolean))]

function cell(rule: Rule, variants: readonly Probe[]) {
  const cases = variants.flatMap((probe) => plan(rule, probe)).filter(({ isAudit }) => !isAudit)
  const defects = distinct(cases.map(({ failing }) => failing))
  const reasons = distinct(cases.map(({ exempt }) => exempt))
  if (defects.length > 0) return { rule, mark: '**no**', defects, reasons }
  if (cases.some(({ exempt }) => !exempt))
    return { rule, mark: reasons.length > 0 ? 'yes\\*' : 'yes', defects, reasons }
  if (!isRequired(rule, variants[0])) return { rule, mark: '', defects, reasons: [] }
  const own = distinct([...reasons, ...variants.map((probe) => probe.exempt?.[rule.name])])
  return { rule, mark: own.length > 0 ? 'n/a\\*' : 'n/a', defects, reasons: own }
}

export const features = distinct(probes.map(({ name }) => name))
  .sort((a, b) => a.localeCompare(b, 'en'))
  .map((name) => {
    const variants = probes.filter((probe) => probe.name === name)
    return {
      name,
      isExperimental: variants[0].isExperimental,
      cells: rules.map((rule) => cell(rule, variants)),
    }
  })

const table = (head, rows) =>
  [head, head.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n')

const notes = (kind: 'defects' | 'reasons') =>
  features.flatMap(({ name, cells }) =>
    cells
      .filter((one) => one[kind].length > 0)
      .map((one) => [name, one.rule.name, one[kind].join(' ')]),
  )

export const tables = () => `${table(
  ['feature', ...rules.map(({ name }) => name)],
  features.map(({ name, cells }) => [name, ...cells.map(({ mark }) => mark)]),
)}

## Known defects

${notes('defects').length === 0 ? 'None.' : table(['feature', 'rule', 'defect'], notes('defects'))}

## Exceptions

${table(
  ['feature', 'rule', 'reason'],
  [
    ...rules
      .filter((rule) => rule.otherwise)
      .map((rule) => ['any with a plain n/a', rule.name, rule.otherwise]),
    ...notes('reasons'),
  ],
)}
`
