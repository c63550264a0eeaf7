#!/usr/bin/env node
/** The `holdfast` executable dispatches to a command, and turns errors into one line and an exit code. */
import { readFileSync } from 'node:fs'
import process from 'node:process'
import { errorMessage } from '../../core/errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../core/errors/errors.ts'
import { closestWord } from '../../core/errors/suggestion.ts'
import { shownValue } from '../../core/options/arguments.ts'
import { exitCodeOf } from './command-line/exit-code.ts'
import { formatHelp, formatOverview } from './command-line/help.ts'
import { printErrorLine } from './command-line/output.ts'
import { commands, sections } from './commands.ts'

// The command must keep running if the reader closes the pipe.
for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {})

try {
  // The script that sets it would take an unknown result for wrong usage, and the reverse. The plain error exits with 1.
  if (process.env.HOLDFAST_EXIT_CODES === '0.1') {
    throw new Error(
      'HOLDFAST_EXIT_CODES was removed; unset it, and expect the exit code 2 for wrong usage and 3 for an unknown result',
    )
  }
  const args = process.argv.slice(2)
  process.exitCode = await run(args[0] === 'help' ? [...args.slice(1), '--help'] : args)
} catch (error) {
  const message = isHoldfastError(error) ? error.message : errorMessage(error)
  printErrorLine(`holdfast: ${message.replace(/\s*\n\s*/g, ' ')}`)
  process.exit(isHoldfastError(error) ? exitCodeOf[error.outcome] : 1)
}

async function run(args: readonly string[]): Promise<number> {
  const [first = '', second = ''] = args
  const command = commands.find(({ name }) => name === first || name === `${first} ${second}`)
  if (command !== undefined) {
    const rest = args.slice(command.name.split(' ').length)
    return wantsHelp(rest) ? print(formatHelp(command)) : command.run(rest)
  }
  if (first === '--version' || first === '-v') return print(readVersion())
  const isGroup = commands.some(({ name }) => name.startsWith(`${first} `))
  const group = isGroup ? first : ''
  const word = isGroup ? second : first
  if (word === '--help' || word === '-h') return print(formatOverview(sections, group))
  if (word !== '') throw unknownCommand(group, word)
  process.stderr.write(`${formatOverview(sections, group)}\n`)
  return 2
}

/** Arguments after `--` are not options. */
function wantsHelp(args: readonly string[]): boolean {
  const end = args.indexOf('--')
  const options = end < 0 ? args : args.slice(0, end)
  return options.includes('--help') || options.includes('-h')
}

function unknownCommand(group: string, word: string): InvalidArgumentError {
  const prefix = group === '' ? '' : `${group} `
  const names = commands
    .filter(({ name }) => name.startsWith(prefix))
    .map(({ name }) => name.slice(prefix.length).split(' ')[0] ?? '')
  const candidates = [...new Set(names)]
  const suggestion = closestWord(word, candidates)
  const hint =
    suggestion === undefined
      ? `expected one of ${candidates.join(', ')}`
      : `did you mean "holdfast ${prefix}${suggestion}"?`
  return new InvalidArgumentError(`there is no command ${shownValue(`${prefix}${word}`)}; ${hint}`)
}

function readVersion(): string {
  const file = readFileSync(new URL('../../../package.json', import.meta.url), 'utf8')
  return (JSON.parse(file) as { readonly version: string }).version
}

function print(text: string): number {
  process.stdout.write(`${text}\n`)
  return 0
}
