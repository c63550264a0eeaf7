/**
 * `holdfast rules …`: dynamic rules, read and changed in the store. Each function returns the exit code.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type {
  RuleChange,
  RuleSetting,
  RuleTarget,
  RuleValue,
  RuleValues,
} from '../../../features/rules/types.ts'
import { formatRuleValues, parseRuleValue } from '../../../features/rules/value-text.ts'
import { createActionLog } from '../../console/work/action-log.ts'
import { createOperatorRules } from '../../console/work/rules/operator-rules.ts'
import type { OperatorRules } from '../../console/work/rules/types.ts'
import { printErrorLine, printLine } from '../command-line/output.ts'
import { openNode, operatorName } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { joinFields } from '../work/format.ts'

interface Request extends StoreValues {
  readonly json: boolean
  readonly by?: string | undefined
  readonly for?: number | undefined
}

async function withRules(
  request: Request,
  run: (rules: OperatorRules, namespace: string) => Promise<void>,
): Promise<number> {
  const node = await openNode(request)
  await run(createOperatorRules(node, createActionLog(node)), node.namespace).finally(() =>
    node.stop(),
  )
  return 0
}

function print({ json }: Request, value: object, ...lines: readonly string[]): void {
  for (const line of json ? [JSON.stringify(value)] : lines) printLine(line)
}

function note(text: string): void {
  printErrorLine(`holdfast: ${text}`)
}

export function list(request: Request, prefix: string): Promise<number> {
  return withRules(request, async (rules) => {
    const all = await rules.list()
    const targets = all.filter(({ target }) => target.startsWith(prefix))
    for (const target of targets) print(request, target, ...formatTarget(target))
    if (all.length === 0) note('no running process has called dynamicRules(node) and has a target')
    else if (targets.length === 0) note(`no target begins with "${prefix}"`)
  })
}

export function history(request: Request, prefix: string): Promise<number> {
  return withRules(request, async (rules) => {
    const changes = (await rules.history()).filter(({ target }) => target.startsWith(prefix))
    for (const change of changes) print(request, change, formatChange(change))
    if (changes.length === 0) note('there is no change')
  })
}

export function set(request: Request, target: string, pairs: readonly string[]): Promise<number> {
  const values = parsePairs(pairs)
  const { for: forMs, by = operatorName() } = request
  return withRules(request, async (rules, namespace) => {
    // Read first, so that the command cannot fail after it has made the change.
    const targets = target.startsWith('instance/') ? await rules.list() : undefined
    const change = await rules.set({ target, values, forMs }, by)
    print(request, change, formatChange(change))
    if (targets === undefined) return
    const isDrain = change.values.weight === 0
    for (const text of weightNotes(targets, { namespace, target, isDrain })) note(text)
  })
}

export function unset(request: Request, target: string, names: readonly string[]): Promise<number> {
  const { by = operatorName() } = request
  return withRules(request, async (rules) => {
    const removed = await rules.unset({ target, ...(names.length > 0 && { names }) }, by)
    const result = removed ? 'unset' : 'had no such override'
    print(request, { target, removed }, [target, ...names, result].join('  '))
  })
}

function parsePairs(pairs: readonly string[]): RuleValues {
  if (pairs.length === 0)
    throw new InvalidArgumentError('NAME=VALUE is missing; expected one such as count=50')
  const values = new Map<string, RuleValue>()
  for (const pair of pairs) {
    const [, name, text = ''] = /^([^=]+)=(.+)$/s.exec(pair) ?? []
    if (name === undefined)
      throw new InvalidArgumentError(`${shownValue(pair)} has no value; expected NAME=VALUE`)
    if (values.has(name))
      throw new InvalidArgumentError(`${shownValue(name)} is given twice; expected one value`)
    values.set(name, parseRuleValue(text))
  }
  return Object.fromEntries(values)
}

// Dynamic rules as lines for a terminal.

const formatTime = (atMs: number): string => `${new Date(atMs).toISOString().slice(0, 19)}Z`
const formatExpiry = (atMs: number | undefined): string =>
  atMs === undefined ? 'until unset' : `until ${formatTime(atMs)}`

function formatChange(change: RuleChange): string {
  const { action, target, values, by, atMs, expiresAtMs } = change
  const expiry = action === 'set' ? formatExpiry(expiresAtMs) : ''
  return joinFields(formatTime(atMs), action, target, formatRuleValues(values), `by ${by}`, expiry)
}

function formatTarget({ target, settings, processes }: RuleTarget): readonly string[] {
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

/**
 * What an operator must know before stopping a drained instance: which callers the weight reaches, and which will ignore it.
 * @param targets the list before the change.
 */
function weightNotes(
  targets: readonly RuleTarget[],
  { namespace, target, isDrain }: { namespace: string; target: string; isDrain: boolean },
): readonly string[] {
  const service = `${target.split('/', 2).join('/')}/`
  const instances = targets.filter((each) => each.target.startsWith(service))
  const callers = callersOf(instances.filter((each) => each.target === target))
  const served = callersOf(instances.filter((each) => each.target !== target && hasWeight(each)))
  const ignoring = isDrain ? callers.filter((caller) => !served.includes(caller)) : []
  const reach = `this reaches the callers in the namespace "${namespace}" of this store: ${callers.join(', ')}. Repeat it for callers in other namespaces or stores`
  if (ignoring.length === 0) return [reach]
  return [
    reach,
    `the drain is ignored and calls continue in ${ignoring.join(', ')}, because no other instance is left. It applies when there is one`,
  ]
}

function callersOf(instances: readonly RuleTarget[]): readonly string[] {
  return [...new Set(instances.flatMap(({ processes }) => processes.map(({ process }) => process)))]
}

function hasWeight({ settings }: RuleTarget): boolean {
  return settings.some(({ override, codeValues }) =>
    override === undefined ? codeValues.some((weight) => weight > 0) : override.value !== 0,
  )
}
