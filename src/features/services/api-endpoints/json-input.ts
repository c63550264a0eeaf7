/**
 * The input of a procedure, from JSON. JSON has no `bigint`, and a Standard Schema does not tell where it wants one. So an
 * integer or a string of digits that the schema rejects is offered to it again as a `bigint`.
 */
import { parseWith, type Schema, type SchemaIssue } from '../../../core/values/schema.ts'

type Holder = Record<PropertyKey, unknown>

interface ValueSlot {
  readonly holder: Holder
  readonly key: PropertyKey
  readonly sent: unknown
}

/** Parsing takes quadratic time. */
const digits = /^-?\d{1,400}$/

/**
 * @param sent is changed in place.
 * @returns a value that the schema accepts; without a schema, `undefined`.
 * @throws {SchemaMismatchError}
 */
export async function parseJsonInput(
  schema: Schema<unknown> | undefined,
  sent: unknown,
  subject: string,
): Promise<unknown> {
  if (schema === undefined) return undefined
  const root: Holder = { value: sent }
  let issues: readonly SchemaIssue[] = []
  const validate = async (value: unknown) => {
    const result = await schema['~standard'].validate(value)
    issues = result.issues ?? []
    return result
  }
  const recording: Schema<unknown> = { '~standard': { version: 1, vendor: 'holdfast', validate } }
  const check = () => parseWith(recording, root.value, subject).then(() => root.value)
  return check().catch(async (error: unknown) => {
    const converted = findSlots(root, issues).filter(toBigInt)
    if (converted.length === 0) throw error
    return check().catch(() => {
      // The message is to name a real fault, not a value that was converted in vain.
      const rejected = new Map<Holder, Set<PropertyKey>>()
      for (const { holder, key } of findSlots(root, issues)) {
        rejected.set(holder, (rejected.get(holder) ?? new Set<PropertyKey>()).add(key))
      }
      for (const { holder, key, sent } of converted)
        if (rejected.get(holder)?.has(key)) holder[key] = sent
      return check()
    })
  })
}

function toBigInt({ holder, key, sent }: ValueSlot): boolean {
  // A larger number has been rounded already.
  const isInteger = typeof sent === 'string' ? digits.test(sent) : Number.isSafeInteger(sent)
  if (isInteger) holder[key] = BigInt(sent as string | number)
  return isInteger
}

function findSlots(root: Holder, issues: readonly SchemaIssue[]): ValueSlot[] {
  return pathsOf(issues, ['value']).flatMap((path) => {
    let slot: ValueSlot = { holder: {}, key: '', sent: root }
    for (const key of path) {
      const holder = slot.sent
      if (typeof holder !== 'object' || holder === null || !Object.hasOwn(holder, key)) return []
      slot = { holder: holder as Holder, key, sent: (holder as Holder)[key] }
    }
    return [slot]
  })
}

/** zod lists the issues of a union's members in `errors`. */
function pathsOf(issues: readonly SchemaIssue[], prefix: readonly PropertyKey[]): PropertyKey[][] {
  return issues.flatMap((issue) => {
    const steps = Array.from(issue.path ?? [], (step) =>
      typeof step === 'object' ? step.key : step,
    )
    const path = [...prefix, ...steps]
    const { errors } = issue as { readonly errors?: unknown }
    return [path, ...(Array.isArray(errors) ? pathsOf(errors.flat(), path) : [])]
  })
}
