/**
 * Read, change and write under a schema. The store holds the schema's input, and the user's function works on its output, so
 * writing the result as it is would convert each member again.
 */
import { InvalidArgumentError } from '../../errors/errors.ts'
import { requireDepth } from '../nesting.ts'
import { inputForms, type Origin } from './input-forms.ts'
import { countDifferences, findDamage } from './read-back.ts'
import { type Shape, Snapshots } from './shape.ts'

/** A stored value, before and after the schema. The two share no objects. */
export interface Parsed {
  readonly input: unknown
  readonly output: unknown
}

/** A value in its stored form, and as readers get it. */
export interface Written<Stored, Value = unknown> {
  readonly stored: Stored
  readonly value: Value
}

export type Write<Stored> = (input: unknown) => Promise<Written<Stored>>

export class SchemaUpdate {
  /** For the user's function, which may mutate it. */
  readonly value: unknown
  readonly #subject: string
  readonly #snapshots = new Snapshots()
  readonly #origins: readonly Origin[]
  readonly #given: Shape

  /** @param combine gives one value for the outputs. There are several after concurrent writes to replicas. */
  constructor(subject: string, parsed: readonly Parsed[], combine: () => unknown) {
    this.#subject = subject
    this.#origins = parsed.map(({ input, output }) => ({
      input: this.#snapshots.take(input),
      output: this.#snapshots.take(output),
    }))
    this.value = combine()
    this.#given = this.#snapshots.take(this.value)
  }

  /**
   * Finds the input that readers get as closest to `result`.
   * @param keepsStripped members that the schema does not know stay.
   * @throws {SchemaMismatchError | InvalidArgumentError} the result is invalid, or no input keeps what was left alone.
   */
  async write<Stored>(
    result: unknown,
    write: Write<Stored>,
    keepsStripped: boolean,
  ): Promise<Written<Stored>> {
    requireDepth(this.#subject, result)
    const changed = this.#snapshots.take(result)
    const best = await this.#closest(
      inputForms(changed, this.#origins, keepsStripped),
      changed,
      write,
    )
    if (best.differences === 0) return best.written
    // A schema that only sorts, filters or trims accepts its own output, however it has arranged it.
    const plain = await this.#closest([result], changed, write).catch(() => best)
    if (plain.differences === 0) return plain.written
    const damage = findDamage({
      origins: this.#origins,
      given: this.#given,
      changed,
      read: best.read,
    })
    if (damage === undefined) return best.written
    const member = damage.path.length === 0 ? 'it' : `"${damage.path.map(String).join('.')}"`
    throw new InvalidArgumentError(
      damage.kind === 'ignored'
        ? `${this.#subject} would ignore the change of ${member}, which its schema derives from another field; set the field that the schema takes`
        : `${this.#subject} cannot be updated, because its schema would convert ${member} again; give all of ${member} as the schema's input`,
    )
  }

  /**
   * For `downgrade`, which gets the output too. It may rename a converted member, so it is also tried on the input.
   * @throws what the write of its result throws.
   */
  async writeOlder<Stored>(
    input: unknown,
    downgrade: (value: unknown) => unknown,
    write: Write<Stored>,
  ): Promise<Written<Stored>> {
    const older = this.#snapshots.take(downgrade(this.value))
    const origins = this.#origins
    function* forms(): Generator<unknown> {
      yield older.value
      yield* inputForms(older, origins, false)
      yield downgrade(input)
    }
    return (await this.#closest(forms(), this.#given, write)).written
  }

  async #closest<Stored>(
    inputs: Iterable<unknown>,
    wanted: Shape,
    write: Write<Stored>,
  ): Promise<Candidate<Stored>> {
    let best: Candidate<Stored> | undefined
    const failures: unknown[] = []
    try {
      for (const input of inputs) {
        const written = await write(input).catch((error: unknown) => void failures.push(error))
        if (written === undefined) continue
        const read = this.#snapshots.take(written.value)
        const differences = countDifferences(wanted, read)
        if (best === undefined || differences < best.differences)
          best = { written, read, differences }
        if (differences === 0) break
      }
    } catch (error) {
      failures.push(error) // `downgrade` need not accept the input
    }
    if (best === undefined) throw failures[0]
    return best
  }
}

interface Candidate<Stored> {
  readonly written: Written<Stored>
  readonly read: Shape
  readonly differences: number
}
