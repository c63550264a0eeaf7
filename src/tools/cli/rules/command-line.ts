/**
 * The command lines of `holdfast rules …`.
 */
import { type Command, command, type Operand } from '../command-line/command.ts'
import { flag, optional, type ValueKind } from '../command-line/option.ts'
import { text } from '../command-line/value-kinds.ts'
import { storeForms, storeNotes, storeOptions } from '../store/store-options.ts'

const unitsMs: Readonly<Record<string, number>> = {
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
}

const duration: ValueKind<number> = {
  placeholder: 'TIME',
  expected: 'a time from 1s to 365d, such as 30s, 15m, 2h or 7d',
  parse(input) {
    const [, count, unit = ''] = /^(\d{1,8})([smhd])$/.exec(input) ?? []
    const durationMs = Number(count) * (unitsMs[unit] ?? 0)
    return durationMs > 0 && durationMs <= 365 * 86_400_000 ? durationMs : undefined
  },
}

const common = {
  store: optional(text('URL'), storeForms),
  namespace: storeOptions.namespace,
  schema: storeOptions.schema,
  engine: storeOptions.engine,
  json: flag('one line of JSON for each result'),
}
const by = optional(text('NAME', 200), 'who makes the change (default: your user name)')
const target: Operand = {
  name: 'TARGET',
  about:
    'policy/NAME, limiter/NAME, job/NAME, workflow/NAME, upstream/NAME or instance/SERVICE/HOST:PORT',
}
const prefix: Operand = {
  name: 'PREFIX',
  about: 'only the targets that begin with this, such as policy/',
  count: 'at most one',
}
const load = () => import('./rules.ts')

export const ruleCommands: readonly Command[] = [
  command({
    name: 'rules list',
    about: "Lists what dynamic rules can change, with the code's values, overrides and circuits.",
    notes: storeNotes,
    operands: [prefix],
    options: common,
    run: async (values, [start = '']) => (await load()).list(values, start),
  }),
  command({
    name: 'rules set',
    about:
      'Overrides options of a policy, limiter, job, workflow or upstream, or the weight of an instance.',
    notes: `Processes of this namespace and store that have called dynamicRules(node) apply it within two seconds. The target's other overrides stay. Set the weight of an instance in each namespace that calls it. ${storeNotes}`,
    operands: [
      target,
      {
        name: 'NAME=VALUE',
        about: 'an option as the code names it, such as count=50; circuit=open or closed; weight=0',
        count: 'any',
      },
    ],
    options: { ...common, for: optional(duration, 'the values expire after this time'), by },
    run: async (values, [name = '', ...pairs]) => (await load()).set(values, name, pairs),
  }),
  command({
    name: 'rules unset',
    about: "Restores the code's values of a target.",
    notes: storeNotes,
    operands: [target, { name: 'NAME', about: 'only these options', count: 'any' }],
    options: { ...common, by },
    run: async (values, [name = '', ...names]) => (await load()).unset(values, name, names),
  }),
  command({
    name: 'rules history',
    about: 'Lists the last 50 changes of dynamic rules, the newest first.',
    notes: storeNotes,
    operands: [prefix],
    options: common,
    run: async (values, [start = '']) => (await load()).history(values, start),
  }),
]
