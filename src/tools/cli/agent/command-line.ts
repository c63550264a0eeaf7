/**
 * The command line of `holdfast agent`.
 */
import { type Command, command } from '../command-line/command.ts'
import { optional, required, type ValueKind, withDefault } from '../command-line/option.ts'
import { listOf, positiveNumber, text, wholeNumber } from '../command-line/value-kinds.ts'

const label: ValueKind<readonly [string, string]> = {
  placeholder: 'KEY=VALUE',
  expected: 'KEY=VALUE',
  parse(input) {
    const [, key, value] = /^([^=]+)=(.+)$/.exec(input) ?? []
    return key === undefined || value === undefined ? undefined : [key, value]
  },
}

export const agent: Command = command({
  name: 'agent',
  about: 'Runs the replicas of workloads on this machine.',
  notes:
    'It reads commands from the store, and runs those that --allow names as this user and in this folder. ' +
    "A last word * stands for any further words: --allow 'node resize.js,node report.js *'. " +
    'HOLDFAST_SECRETS in the environment has the secrets of the namespace.',
  options: {
    namespace: required(text('NAME', 100), 'the namespace of the node'),
    allow: required(
      { ...listOf(text('COMMAND')), accumulates: true },
      'the commands that it may run, word for word; may be repeated',
    ),
    name: optional(text('NAME', 100), 'a unique name for the agent (default: the host name)'),
    cpu: optional(positiveNumber, 'the cores that it offers (default: all)'),
    'memory-mb': optional(wholeNumber(1, 100_000_000), 'the memory that it offers (default: all)'),
    labels: optional(
      { ...listOf(label), accumulates: true },
      'what workloads can ask for in needs.labels; may be repeated',
    ),
    file: optional(text('FILE'), 'the SQLite file (default: the default file of a node)'),
    engine: optional(
      text('MODULE'),
      'for other engines: a JavaScript module that exports the driver as "otherwise"',
    ),
    'ttl-ms': withDefault(
      wholeNumber(500, 3_600_000),
      '15000',
      'how long after a crash of the agent its replicas are placed elsewhere',
    ),
  },
  async run({ allow, cpu, 'memory-mb': memoryMb, labels = [], 'ttl-ms': ttlMs, ...request }) {
    const { runAgent } = await import('./agent.ts')
    const offers = {
      ...(cpu && { cpu }),
      ...(memoryMb && { memoryMb }),
      labels: Object.fromEntries(labels),
    }
    return runAgent(request, { allow: allow.map((line) => line.split(/\s+/)), offers, ttlMs })
  },
})
