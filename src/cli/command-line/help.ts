/**
 * Help texts, made from the table of commands.
 */
import { type Command, usageOf } from './command.ts'
import { exitCodeText } from './exit-code.ts'
import type { Option } from './option.ts'

const width = 100

export function commandHelp(command: Command): string {
  const { about, notes, operands, options } = command
  const given = operands.map(({ name, about: meaning }) => [name, meaning] as const)
  const listed = Object.entries(options).map(
    ([name, option]) => [optionForm(name, option), `${option.about}${defaultOf(option)}`] as const,
  )
  const rows = [...given, ...listed, ['--help', 'show this help'] as const]
  return [
    `usage: ${usageOf(command)}`,
    about,
    columns(rows),
    wrapped(notes, width).join('\n'),
    exitCodeText,
  ]
    .filter((part) => part !== '')
    .join('\n\n')
}

/** @param group '' for all commands. */
export function overview(commands: readonly Command[], group: string): string {
  const prefix = group === '' ? '' : `${group} `
  const listed = commands.filter(({ name }) => name.startsWith(prefix))
  const rows = listed.map(({ name, about }) => [name, about] as const)
  const usage = `usage: holdfast ${prefix}COMMAND [options]`
  const more = `holdfast ${prefix}COMMAND --help describes a command; holdfast --version prints the version`
  return [usage, columns(rows), more, exitCodeText].join('\n\n')
}

function optionForm(name: string, { kind }: Option<unknown>): string {
  return kind === undefined ? `--${name}` : `--${name} ${kind.placeholder}`
}

function defaultOf({ fallback, required }: Option<unknown>): string {
  if (required) return ' (required)'
  return fallback === undefined ? '' : ` (default ${fallback})`
}

/** Formats two columns and wraps the right one. An overlong left cell gets its own line. */
function columns(rows: readonly (readonly [string, string])[]): string {
  const left = Math.min(30, Math.max(...rows.map(([name]) => name.length))) + 2
  return rows
    .flatMap(([name, about]) => {
      const [first = '', ...rest] = wrapped(about, width - left - 2)
      const margin = ' '.repeat(left + 2)
      const head =
        name.length + 2 > left ? [`  ${name}`, margin + first] : [`  ${name.padEnd(left)}${first}`]
      return [...head, ...rest.map((line) => margin + line)]
    })
    .join('\n')
}

function wrapped(text: string, lengthMax: number): readonly string[] {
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
