/**
 * `holdfast rules …`: dynamic rules, read and changed in the store. Each function returns the exit code.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { RuleValue, RuleValues } from '../../../features/rules/types.ts'
import { parseRuleValue } from '../../../features/rules/value-text.ts'
import { createActionLog } from '../../console/work/action-log.ts'
import { createOperatorRules } from '../../console/work/rules/operator-rules.ts'
import type { OperatorRules } from '../../console/work/rules/types.ts'
import { printErrorLine, printLine } from '../command-line/output.ts'
import { openNode, operatorName } from '../store/open-node.ts'
import type { StoreValues } from '../store/store-options.ts'
import { formatChange, formatTarget } from './format.ts'
import { weightNotes } from './weight-notes.ts'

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
