/** The parser with hostile input: every answer names the option, the value and the expectation, in one line. */
import { describe, expect, it } from 'vitest'
import { InvalidArgumentError } from '../../../../src/core/errors/errors.ts'
import { closestWord, editDistance } from '../../../../src/core/errors/suggestion.ts'
import { command } from '../../../../src/tools/cli/command-line/command.ts'
import {
  flag,
  optional,
  required,
  withDefault,
} from '../../../../src/tools/cli/command-line/option.ts'
import {
  address,
  listOf,
  oneOf,
  positiveNumber,
  text,
  wholeNumber,
} from '../../../../src/tools/cli/command-line/value-kinds.ts'

/** @returns what the command was given. */
async function given(...args: readonly string[]): Promise<Record<string, unknown>> {
  let seen: Record<string, unknown> = {}
  const sample = command({
    name: 'sample',
    about: 'A sample.',
    operands: [{ name: 'FILE', about: 'a file', count: 'at most one' }],
    options: {
      seeds: withDefault(wholeNumber(1, 1_000), '100', 'how many'),
      minutes: optional(positiveNumber, 'how long'),
      twice: flag('two times'),
      faults: optional(listOf(oneOf(['kill', 'pause'])), 'which'),
      at: optional(address, 'where'),
      html: optional(text('FILE', 20), 'a picture'),
    },
    async run(values, operands) {
      seen = { ...values, operands }
      return 0
    },
  })
  expect(await sample.run(args)).toBe(0)
  return seen
}

async function refused(...args: readonly string[]): Promise<string> {
  const error = await given(...args).catch((thrown: unknown) => thrown)
  expect(error, args.join(' ').slice(0, 80)).toBeInstanceOf(InvalidArgumentError)
  const { message } = error as Error
  expect(message).not.toContain('\n')
  expect(message.length).toBeLessThan(300)
  return message
}

describe('values', () => {
  it('come in both forms, with defaults for what is left out', async () => {
    const left = { minutes: undefined, faults: undefined, at: undefined, html: undefined }
    expect(await given()).toEqual({ ...left, seeds: 100, twice: false, operands: [] })
    expect(await given('--seeds=7', 'a', '--twice', '--faults', 'kill, pause')).toEqual({
      ...left,
      seeds: 7,
      twice: true,
      faults: ['kill', 'pause'],
      operands: ['a'],
    })
  })

  it('the last one counts, and after -- there are no options', async () => {
    expect(await given('--seeds', '1', '--seeds', '2')).toMatchObject({ seeds: 2 })
    expect(await given('--', '--seeds')).toMatchObject({ seeds: 100, operands: ['--seeds'] })
    expect(await given('-')).toMatchObject({ operands: ['-'] })
    expect(await given('--html=--twice')).toMatchObject({ html: '--twice', twice: false })
  })

  it.each([
    [['--seeds=abc'], '--seeds is "abc"; expected a whole number from 1 to 1000'],
    [['--seeds', '-1'], '--seeds is "-1"; expected a whole number from 1 to 1000'],
    [['--seeds', '1001'], '--seeds is "1001"; expected'],
    [['--seeds='], '--seeds is ""; expected'],
    [['--seeds', ' '], '--seeds is " "; expected'],
    [['--seeds', '1e2'], '--seeds is "1e2"; expected'],
    [['--seeds', '0x10'], '--seeds is "0x10"; expected'],
    [['--seeds', '1.5'], '--seeds is "1.5"; expected'],
    [['--seeds', 'NaN'], '--seeds is "NaN"; expected'],
    [['--seeds', '９'], '--seeds is "９"; expected'],
    [['--seeds', '9'.repeat(1e6)], '--seeds is 1000000 characters long; expected'],
    [['--seeds'], '--seeds has no value; expected a whole number'],
    [['--seeds', '--twice'], '--seeds has no value; expected a whole number'],
    [['--minutes', '0'], '--minutes is "0"; expected a number above 0'],
    [['--minutes', 'Infinity'], '--minutes is "Infinity"; expected a number above 0'],
    [['--twice=no'], '--twice is "no"; expected no value'],
    [['--faults', 'kill,,pause'], '--faults is "kill,,pause"; expected kill or pause'],
    [['--faults', 'constructor'], '--faults is "constructor"; expected kill or pause'],
    [['--at', 'here'], '--at is "here"; expected HOST:PORT'],
    [['--at', 'here:99999'], '--at is "here:99999"; expected HOST:PORT'],
    [['--html', 'x'.repeat(21)], 'expected 1 to 20 characters'],
    [['--html', '\ud800'], 'expected 1 to 20 characters'],
    [['a', 'b'], '"b" is too much; expected: holdfast sample [FILE] [options]'],
  ])('%j', async (args, words) => {
    expect(await refused(...args)).toContain(words)
  })

  it('what is required is missed by name', async () => {
    const strict = command({
      name: 'strict',
      about: '',
      operands: [{ name: 'ID', about: 'an id' }],
      options: { model: required(oneOf(['a', 'b', 'c']), 'a model') },
      run: async () => 0,
    })
    await expect(strict.run([])).rejects.toThrow('ID is missing; expected: holdfast strict ID')
    await expect(strict.run(['x'])).rejects.toThrow('--model is missing; expected one of a, b, c')
  })
})

describe('options that do not exist', () => {
  it.each([
    ['--seds', 'did you mean --seeds?'],
    ['--seed', 'did you mean --seeds?'],
    ['--sedes=3', 'did you mean --seeds?'],
    ['--min', 'did you mean --minutes?'],
    ['-seeds', 'has no option -s'],
    ['--__proto__', 'see: holdfast sample --help'],
    ['--constructor=1', 'see: holdfast sample --help'],
    ['--no-twice', 'has no option --no-twice'],
    ['-1', 'has no option -1'],
    [`--${'x'.repeat(1e6)}`, 'see: holdfast sample --help'],
  ])('%s', async (arg, words) => {
    expect(await refused(arg)).toContain(words)
  })
})

describe('suggestions', () => {
  it.each([
    ['', 'abc', 3],
    ['abc', 'abc', 0],
    ['abc', 'acb', 1],
    ['kitten', 'sitting', 3],
    ['status', 'stauts', 1],
    ['ca', 'abc', 3],
  ])('%j to %j takes %i edits, both ways', (source, target, edits) => {
    expect(editDistance(source, target)).toBe(edits)
    expect(editDistance(target, source)).toBe(edits)
  })

  it('names the closest, or nothing', () => {
    expect(closestWord('stauts', ['start', 'status'])).toBe('status')
    expect(closestWord('frobnicate', ['start', 'status'])).toBeUndefined()
  })
})
