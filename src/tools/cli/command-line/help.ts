/**
 * Help texts, made from the table of commands.
 */
import { type Command, formatUsage } from './command.ts'
import { exitCodeText } from './exit-code.ts'
import type { Option } from './option.ts'

const width = 100

export function formatHelp(command: Command): string {
  const { about, notes, operands, options } = command
  const operandRows = operands.map(({ name, about: meaning }) => [name, meaning] as const)
  const optionRows = Object.entries(options).map(
    ([name, option]) =>
      [formatOption(name, option), `${option.about}${formatDefault(option)}`] as const,
  )
  const rows = [...operandRows, ...optionRows, ['--help', 'show this help'] as const]
  return [
    `usage: ${formatUsage(command)}`,
    about,
    formatColumns(rows),
    wrap(notes, width).join('\n'),
    exitCodeText,
  ]
    .filter((part) => part !== '')
    .join('\n\n')
}

export interface CommandSection {
  readonly title: string
  readonly commands: readonly Command[]
}

/** What the commands that share a first word are for. */
const groupSummaries: Readonly<Record<string, string>> = {
  work: 'Lists and repairs jobs, workflows, schedules and queues.',
  transactions: 'Lists and repairs sagas, TCC and atomic commits.',
  cluster: 'Runs and changes the built-in Raft cluster.',
}

/** One row for each first word. That of a group names its commands. */
export function overviewRows(commands: readonly Command[]): (readonly [string, string])[] {
  const rows = new Map<string, string>()
  for (const { name, about } of commands) {
    const [first = '', second] = name.split(' ')
    const before = rows.has(first)
      ? `${rows.get(first)},`
      : `${groupSummaries[first] ?? ''} Commands:`
    rows.set(first, second === undefined ? about : `${before} ${second}`.trim())
  }
  return [...rows]
}

/** @param group '' for all commands. */
export function formatOverview(sections: readonly CommandSection[], group: string): string {
  const prefix = group === '' ? '' : `${group} `
  const listed = sections
    .flatMap(({ commands }) => commands)
    .filter(({ name }) => name.startsWith(prefix))
  const nameWidth = longestName(overviewRows(listed))
  const tables =
    group === ''
      ? sections.map(
          ({ title, commands }) => `${title}:\n${formatColumns(overviewRows(commands), nameWidth)}`,
        )
      : [formatColumns(listed.map(({ name, about }) => [name, about]))]
  const usage = `usage: holdfast ${prefix}COMMAND [options]`
  const footer = `holdfast ${prefix}COMMAND --help describes a command; holdfast --version prints the version`
  return [usage, ...tables, footer, exitCodeText].join('\n\n')
}

function formatOption(name: string, { kind }: Option<unknown>): string {
  return kind === undefined ? `--${name}` : `--${name} ${kind.placeholder}`
}

function formatDefault({ fallback, required }: Option<unknown>): string {
  if (required) return ' (required)'
  return fallback === undefined ? '' : ` (default ${fallback})`
}

function longestName(rows: readonly (readonly [string, string])[]): number {
  return Math.max(...rows.map(([name]) => name.length))
}

/** Formats two columns and wraps the right one. An overlong left cell gets its own line. */
function formatColumns(
  rows: readonly (readonly [string, string])[],
  nameWidth: number = longestName(rows),
): string {
  const left = Math.min(30, nameWidth) + 2
  return rows
    .flatMap(([name, about]) => {
      const [first = '', ...rest] = wrap(about, width - left - 2)
      const margin = ' '.repeat(left + 2)
      const head =
        name.length + 2 > left ? [`  ${name}`, margin + first] : [`  ${name.padEnd(left)}${first}`]
      return [...head, ...rest.map((line) => margin + line)]
    })
    .join('\n')
}

function wrap(text: string, lengthMax: number): readonly string[] {
  const lines: string[] = []
  for (const word of text.split(' ')) {
    const last = lines.at(-1)
    if (last !== undefined && last.length + 1 + word.length <= lengthMax) {
      lines[lines.length - 1] = `${last} ${word}`
    } else {
      lines.push(word)
    }
  }
  return lines
}
