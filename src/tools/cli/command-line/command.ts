/**
 * Declarative commands and their parser. `node:util` tokenizes the arguments, and this module validates them and words the
 * errors.
 */
import { parseArgs } from 'node:util'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { closestWord } from '../../../core/errors/suggestion.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { Option, OptionTable, OptionValues } from './option.ts'

/** A positional argument. */
export interface Operand {
  readonly name: string
  readonly about: string
  /** Default `one`. */
  readonly count?: 'one' | 'at most one' | 'any'
}

export interface Command {
  /** As it is typed after `holdfast`: one word, or two for a command of a group. */
  readonly name: string
  /** One line for the list of commands. */
  readonly about: string
  /** Further text for the command's help. */
  readonly notes: string
  readonly operands: readonly Operand[]
  readonly options: OptionTable
  /** An error must not quote an argument, which may be personal data. */
  readonly hidesArguments?: boolean
  /**
   * @returns the exit code.
   * @throws {InvalidArgumentError} if the arguments are invalid.
   */
  run(args: readonly string[]): Promise<number>
}

export interface CommandDefinition<Table extends OptionTable> {
  readonly name: string
  readonly about: string
  readonly notes?: string
  readonly operands?: readonly Operand[]
  readonly options: Table
  readonly hidesArguments?: boolean
  /** Receives validated values. Import the implementation here, so that other commands do not load it. */
  run(values: OptionValues<Table>, operands: readonly string[]): Promise<number>
}

export function command<Table extends OptionTable>(definition: CommandDefinition<Table>): Command {
  const { name, about, notes = '', operands = [], options, hidesArguments = false } = definition
  const spec = { name, about, notes, operands, options, hidesArguments }
  return {
    ...spec,
    async run(args) {
      const input = parseArguments(spec, args)
      const values = Object.entries(options).map(([option, { read }]) => [
        option,
        read(`--${option}`, input.texts.get(option)),
      ])
      return definition.run(Object.fromEntries(values), input.operands)
    },
  }
}

/** `holdfast cluster add ID HOST:PORT [options]` */
export function formatUsage({ name, operands }: Pick<Command, 'name' | 'operands'>): string {
  const forms = operands.map(({ name: operand, count = 'one' }) => {
    if (count === 'one') return operand
    return count === 'any' ? `[${operand}…]` : `[${operand}]`
  })
  return ['holdfast', name, ...forms, '[options]'].join(' ')
}

type CommandSpec = Omit<Command, 'run'>

interface ParsedArguments {
  /** The raw value of each option. A flag that is set has the empty string. */
  readonly texts: ReadonlyMap<string, string>
  readonly operands: readonly string[]
}

/** If an option is repeated and does not accumulate, the last value wins, so users can override a script's defaults. */
function parseArguments(spec: CommandSpec, args: readonly string[]): ParsedArguments {
  const types = Object.entries(spec.options).map(([name, { kind }]) => [
    name,
    { type: kind === undefined ? 'boolean' : 'string' } as const,
  ])
  // Strict mode is off because its errors name neither the command nor the expected value.
  const { tokens } = parseArgs({
    args: [...args],
    options: Object.fromEntries(types),
    allowPositionals: true,
    strict: false,
    tokens: true,
  })
  const texts = new Map<string, string>()
  const operands: string[] = []
  for (const token of tokens) {
    if (token.kind === 'positional') operands.push(token.value)
    if (token.kind !== 'option') continue
    const { name, rawName, value, inlineValue } = token
    const isKnown = rawName.startsWith('--') && Object.hasOwn(spec.options, name)
    const option = isKnown ? spec.options[name] : undefined
    if (option === undefined) throw unknownOption(spec, rawName)
    const text = readOptionText(`--${name}`, option.kind?.expected, value, inlineValue === true)
    const previous = option.kind?.accumulates ? texts.get(name) : undefined
    texts.set(name, previous === undefined ? text : previous + separatorOf(option) + text)
  }
  requireOperands(spec, operands)
  return { texts, operands }
}

const separatorOf = ({ kind }: Option<unknown>): string => kind?.separator ?? ','

function readOptionText(
  name: string,
  expected: string | undefined,
  value: string | undefined,
  isInline: boolean,
): string {
  if (expected === undefined) {
    if (value === undefined) return ''
    throw new InvalidArgumentError(
      `${name} is ${shownValue(value)}; expected no value: it is on or off`,
    )
  }
  // In "--seeds --twice" the value is missing, whereas "--seeds=--twice" is explicit.
  if (value !== undefined && (isInline || !/^--./.test(value))) return value
  throw new InvalidArgumentError(`${name} has no value; expected ${expected}`)
}

function unknownOption({ name, options }: CommandSpec, rawName: string): InvalidArgumentError {
  const shown = rawName.length > 60 ? `${rawName.slice(0, 60)}…` : rawName
  const suggestion = closestWord(rawName.replace(/^-+/, ''), Object.keys(options))
  const hint =
    suggestion === undefined ? `see: holdfast ${name} --help` : `did you mean --${suggestion}?`
  return new InvalidArgumentError(`"holdfast ${name}" has no option ${shown}; ${hint}`)
}

function requireOperands(spec: CommandSpec, values: readonly string[]): void {
  const { operands } = spec
  const missing = operands.find(
    ({ count = 'one' }, index) => count === 'one' && index >= values.length,
  )
  if (missing !== undefined) {
    throw new InvalidArgumentError(`${missing.name} is missing; expected: ${formatUsage(spec)}`)
  }
  const extra = values[operands.length]
  if (extra === undefined || operands.at(-1)?.count === 'any') return
  const shown = spec.hidesArguments ? 'an argument' : shownValue(extra)
  throw new InvalidArgumentError(`${shown} is too much; expected: ${formatUsage(spec)}`)
}
