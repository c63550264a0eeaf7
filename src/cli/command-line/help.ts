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

/** @param group '' for all commands. */
export function formatOverview(commands: readonly Command[], group: string): string {
  const prefix = group === '' ? '' : `${group} `
  const listed = commands.filter(({ name }) => name.startsWith(prefix))
  const rows = listed.map(({ name, about }) => [name, about] as const)
  const usage = `usage: holdfast ${prefix}COMMAND [options]`
  const footer = `holdfast ${prefix}COMMAND --help describes a command; holdfast --version prints the version`
  return [usage, formatColumns(rows), footer, exitCodeText].join('\n\n')
}

function formatOption(name: string, { kind }: Option<unknown>): string {
  return kind === undefined ? `--${name}` : `--${name} ${kind.placeholder}`
}

function formatDefault({ fallback, required }: Option<unknown>): string {
  if (required) return ' (required)'
  return fallback === undefined ? '' : ` (default ${fallback})`
}

/** Formats two columns and wraps the right one. An overlong left cell gets its own line. */
function formatColumns(rows: readonly (readonly [string, string])[]): string {
  const left = Math.min(30, Math.max(...rows.map(([name]) => name.length))) + 2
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
