/**
 * The input of the pass after `continueAsNew`. It is checked before the history is cleared, so a run whose input the schema no
 * longer fits is parked where a rollback, a fix or a cancel can still act on it.
 *
 * The difficulty is a schema that transforms, such as from euros to cents. The function gets its output, and usually passes that on,
 * so parsing it again would convert twice. But the function may also pass raw input. Unless the option `parse` says which, these
 * values are compared, member by member:
 * - `source`: the run's last raw input.
 * - `got`: what the function got in this pass.
 * - `passed`: what it has given to `continueAsNew`.
 * - `parsed`: the schema's output for `passed`.
 *
 * If the schema rejects `passed`, `requireOutput` tells a transformed value from a misfit. If it accepts and changes it,
 * `raw-values.ts` decides which members are raw. When that is unclear, the run is parked.
 */
import { InvalidArgumentError, SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { isSameValue } from '../../../../core/values/same-value.ts'
import { parseWith, type Schema } from '../../../../core/values/schema.ts'
import {
  type CheckedInput,
  checkedOutput,
  checkInput,
} from '../../../transactions/steps/checked-input.ts'
import { decodeValue, encodeAccepted, valueLengthMax } from '../../core/values.ts'
import type { ContinueOptions } from '../flow-types.ts'
import type { ConvertedMember, RunRules } from '../rule-types.ts'
import { type Comparison, isRecord, memberOf, parseRawValues, typeOf } from './raw-values.ts'

/** Stored format: the recorded value of a pass's input. */
export interface RecordedInput extends CheckedInput {
  /** Release 0.4 or earlier did not execute the run, so its function is not known to pass raw input. */
  readonly isParsedOnce?: true
  /** The pass's input is parsed already. Without `input`, its source is the input of the job. */
  readonly source?: { readonly input?: unknown }
}

export interface NextInput {
  readonly input: unknown
  /** Absent if the next pass parses the input. */
  readonly recorded?: RecordedInput | undefined
  readonly version: number
}

interface Version {
  readonly version: number
  readonly schema: Schema<unknown> | undefined
}

export interface CurrentPass {
  readonly rules: RunRules
  readonly subject: string
  readonly definition: Version
  readonly latest: Version
  readonly isFirst: boolean
  readonly stored: unknown
  readonly recorded: RecordedInput | null | undefined
  readJobInput(): unknown
}

interface Verdict {
  readonly value?: unknown
  /** Where the schema has rejected the value. */
  readonly paths: readonly (readonly string[])[]
}

const copyOf = (value: unknown): unknown => decodeValue(encodeAccepted('an input', value))

export const inputOf = ({ recorded, stored }: CurrentPass): unknown =>
  checkedOutput(recorded ?? {}, stored)

/** @throws the input does not fit the schema, or it is unclear whether it is parsed. */
export async function resolveNextInput(
  pass: CurrentPass,
  passed: unknown,
  options: ContinueOptions = {},
): Promise<NextInput> {
  const { schema, version } = options.version === 'latest' ? pass.latest : pass.definition
  if (schema === undefined) return { input: passed, version }
  const source = pass.recorded?.source ?? (pass.isFirst ? {} : { input: pass.stored })
  // Release 0.4 parsed the input of every pass, so the function of a run that it executed passes raw input.
  const isLegacy = pass.recorded != null && 'output' in pass.recorded && !pass.recorded.isParsedOnce
  const asParsed = (input: unknown): NextInput => ({ input, version, recorded: { source } })
  if (options.parse === false) return asParsed(passed)
  const before = pass.definition.schema
  // `null` means that the schema's output cannot be stored, so each pass parses its input.
  const mustParse = options.parse ?? pass.recorded === null
  // Only the schema of this pass can have produced `passed`, so a mismatch with another one is final.
  const check = await checkInput(schema, copyOf(passed), pass.subject, valueLengthMax).catch(
    (error: unknown) => {
      if (mustParse || schema !== before || !(error instanceof SchemaMismatchError)) throw error
      return undefined
    },
  )
  const readSource = (): unknown => ('input' in source ? source.input : pass.readJobInput())
  if (check === undefined) return asParsed(await requireOutput(pass, schema, passed, readSource()))
  const { checked, output: parsed } = check
  const staysLegacy = isLegacy && options.parse === undefined && options.version === undefined
  const recorded = checked && { ...checked, ...(!staysLegacy && { isParsedOnce: true as const }) }
  const asRaw = { input: passed, version, recorded }
  if (mustParse || before === undefined) return asRaw
  // Without a stored output, the schema has left the value as it is, or each pass must parse it anyway.
  if (checked === undefined || !('output' in checked)) return asRaw
  const comparison = await compare(
    before,
    schema,
    { got: inputOf(pass), passed, parsed },
    readSource,
  )
  const { value, verdict } = await parseRawValues(comparison, {
    rules: pass.rules,
    expected: staysLegacy ? 'raw' : pass.recorded?.source && 'parsed',
    parserAt: (keys) => (member) => parseMember(schema, passed, keys, member),
  })
  if (verdict === 'ambiguous') throw ambiguousError()
  if (isSameValue(value, parsed)) return asRaw
  return {
    input: value,
    version,
    recorded: { source: schema === before ? source : { input: passed } },
  }
}

const ambiguousError = (): Error =>
  new InvalidArgumentError(
    'it changes a member that the schema converts, so that member may be raw or parsed',
  )

/** The members of an input that the function has changed within their type, and that the schema would convert. */
async function findConverted(
  parse: (path: readonly string[], member: unknown) => Promise<unknown>,
  { got, passed, source }: Record<'got' | 'passed' | 'source', unknown>,
  path: readonly string[] = [],
): Promise<ConvertedMember[]> {
  if (source === undefined || isSameValue(got, passed) || typeOf(got) !== typeOf(passed)) return []
  if (isRecord(passed) && isRecord(source)) {
    const members = Object.keys(passed).map((key) => {
      const values = { got: memberOf(got, key), passed: passed[key], source: memberOf(source, key) }
      return findConverted(parse, values, [...path, key])
    })
    return (await Promise.all(members)).flat()
  }
  if (typeof passed === 'object') return []
  const parsed = await parse(path, passed)
  if (typeOf(parsed) !== typeOf(passed) || parsed === passed) return []
  // Trimming and clamping leave their own output alone.
  if ((await parse(path, parsed)) === parsed) return []
  return [{ got, passed, parsed, isPassedOn: false, restoresInput: parsed === got }]
}

/**
 * Completes the `Comparison` with what the schemas make of these values.
 * @param before the schema of the current pass.
 */
async function compare(
  before: Schema<unknown>,
  schema: Schema<unknown>,
  values: Pick<Comparison, 'got' | 'passed' | 'parsed'>,
  readSource: () => unknown,
): Promise<Comparison> {
  const { got, passed, parsed } = values
  const parsedTwice = (await validate(schema, parsed)).value
  const gotParsed = (await validate(schema, got)).value
  if (schema === before) return { ...values, parsedTwice, gotParsed, parsedBefore: parsed }
  // One member at a time, because the old schema may reject the new input as a whole.
  const source = readSource()
  const parseBefore = async (...path: string[]): Promise<unknown> => {
    const [raw, old, member, output] = [source, got, passed, parsed].map((whole) =>
      path.reduce(memberOf, whole),
    )
    const wasConverted = typeOf(member) === typeOf(old) && !isSameValue(raw, old)
    return (await parseMember(before, source, path, member)) ?? (wasConverted ? output : undefined)
  }
  const parsedBefore =
    isRecord(source) && isRecord(passed)
      ? Object.fromEntries(
          await Promise.all(Object.keys(passed).map(async (key) => [key, await parseBefore(key)])),
        )
      : await parseBefore()
  return { ...values, parsedTwice, gotParsed, parsedBefore }
}

async function validate(schema: Schema<unknown>, value: unknown): Promise<Verdict> {
  try {
    const result = await schema['~standard'].validate(copyOf(value))
    if (result.issues === undefined) return { value: result.value, paths: [] }
    return {
      paths: result.issues.map(({ path = [] }) =>
        Array.from(path, (step) => String(typeof step === 'object' ? step.key : step)),
      ),
    }
  } catch {
    return { paths: [[]] } // a transform has thrown, which rejects the whole value
  }
}

/** The schema's output at `path`, if `source` had `member` there. */
async function parseMember(
  schema: Schema<unknown>,
  source: unknown,
  path: readonly string[],
  member: unknown,
): Promise<unknown> {
  const holder = { source: copyOf(source) }
  const keys = ['source', ...path]
  Reflect.set(
    keys.slice(0, -1).reduce<unknown>(memberOf, holder) as object,
    keys.at(-1) as string,
    member,
  )
  return path.reduce(memberOf, (await validate(schema, holder.source)).value)
}

/**
 * For a value that the schema rejects as input.
 * @returns the value, with the defaults that the schema has gained.
 * @throws {SchemaMismatchError} it cannot be the schema's output either.
 */
async function requireOutput(
  pass: CurrentPass,
  schema: Schema<unknown>,
  passed: unknown,
  source: unknown,
): Promise<unknown> {
  const { paths } = await validate(schema, passed)
  const { value: output, paths: rejected } = await validate(schema, source)
  const rejectedPaths = new Set(rejected.map((path) => path.join('.')))
  const got = inputOf(pass)
  // At each rejected member, a transform must explain the rejection. Otherwise `parseWith` throws the schema's own error.
  for (const path of paths) {
    const [raw, parsed, old, value] = [source, output, got, passed].map((whole) =>
      path.reduce(memberOf, whole),
    )
    // The schema has changed, and now rejects the raw input from which the function got this member.
    const isSourceRejected = rejectedPaths.has(path.join('.')) && isSameValue(value, old)
    if (isSourceRejected) await parseWith(schema, copyOf(source), pass.subject)
    const isUnconverted = raw != null && isSameValue(raw, rejected.length > 0 ? old : parsed)
    // Zero survives most conversions, so it does not show that there is none.
    const convertsOne = raw === 0 && ((await parseMember(schema, source, path, 1)) ?? 1) !== 1
    const isMissing = value === undefined && parsed !== undefined
    if (isMissing || (isUnconverted && !convertsOne))
      await parseWith(schema, copyOf(passed), pass.subject)
  }
  const parse = (path: readonly string[], member: unknown) =>
    parseMember(schema, source, path, member)
  const converted = await findConverted(parse, { got, passed, source })
  const facts = { converted, hasPassedOn: true, expected: undefined }
  if (pass.rules.judgeInput(facts) === 'ambiguous') throw ambiguousError()
  return withNewDefaults(passed, got, source, output)
}

/**
 * Adds the members that a newer schema fills in, and that neither the source nor the function has had.
 * @param output of the current schema for `source`.
 */
function withNewDefaults(passed: unknown, got: unknown, source: unknown, output: unknown): unknown {
  if (!isRecord(passed) || !isRecord(source) || !isRecord(output)) return passed
  const isReshaped = Object.keys(source).some((key) => !(key in output))
  const isNew = ([key]: [string, unknown]): boolean =>
    !isReshaped && !(key in source) && !(key in Object(got))
  const members = Object.entries(passed).map(([key, member]) => [
    key,
    isSameValue(source[key], output[key])
      ? member
      : withNewDefaults(member, memberOf(got, key), source[key], output[key]),
  ])
  return Object.fromEntries([...Object.entries(output).filter(isNew), ...members])
}
