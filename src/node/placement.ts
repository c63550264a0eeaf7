/**
 * Refuses an engine for sessions, stores, idempotency keys or counters while their data is on another. The engine of `records` is
 * their default, so it records which of them are elsewhere.
 *
 * These four are the *record ports*, and each owns some spaces (`core/ports/record-ports.ts`). A *placement* is a record on the
 * engine of `records` that names the engine of one such space. There are two checks:
 *
 * - `#checkPort`, before the first use of the port: each of its placements must name the kind of engine that this node has for
 *   the port. If `holdfast move` has brought the data to this node's engine, the placement is updated instead.
 * - `#place`, before the first write to a space, if the port has a driver of its own: the space must have no data on the engine
 *   of `records`, other than the old copy that a move has left. Then the placement is stored.
 *
 * For example, a node has `records` on Postgres and `sessions` on Redis, and stores the placement `session:web` → Redis. The
 * first check then refuses a node without the option `sessions`, which would look for those sessions on Postgres. Had the
 * sessions been on Postgres before, the second check would have refused Redis until they were moved.
 */
import { ConfigurationError } from '../core/errors/errors.ts'
import { throwReadError } from '../core/errors/read-error.ts'
import type { DriverContext } from '../core/ports/driver.ts'
import { placementSpace, type RecordPort } from '../core/ports/record-ports.ts'
import type { RecordStore } from '../core/ports/record-store.ts'
import { engineFamily } from '../core/ports/transaction.ts'
import { type PortMark, parseMark } from '../core/ports/transfer/move-mark.ts'

export interface OpenEngine {
  /** The name of the driver. */
  readonly name: string
  /** Without encryption. */
  readonly store: RecordStore
  /** What `holdfast move` has stored on this engine: for each port, whether its data has `left` or `arrived`. */
  readonly moveMark: string | undefined
}

export interface PlacementOptions {
  readonly port: RecordPort
  /** Whether the port has the same driver as `records`. */
  readonly sharesDriver: boolean
  /** Opens the port's engine. */
  openOwn(): Promise<OpenEngine>
  openRecords(): Promise<OpenEngine>
}

interface Engines {
  readonly own: OpenEngine
  readonly records: OpenEngine
}

const probeTtlMs = 60_000

export class Placement {
  readonly #context: DriverContext
  readonly #options: PlacementOptions
  /** By space. The check of the port as a whole has the empty key. */
  readonly #checks = new Map<string, Promise<void>>()

  constructor(context: DriverContext, options: PlacementOptions) {
    this.#context = context
    this.#options = options
  }

  /**
   * A check that has passed is not repeated.
   * @param space one that the caller is about to write.
   * @throws {ConfigurationError}
   */
  require(space = ''): Promise<void> {
    const key = this.#options.sharesDriver ? '' : space
    const earlier = this.#checks.get(key)
    if (earlier !== undefined) return earlier
    const checking = key === '' ? this.#checkPort() : this.require().then(() => this.#place(key))
    // The caller's own operation has not been sent.
    const check = checking.catch((error: unknown) => {
      this.#checks.delete(key)
      return throwReadError(error)
    })
    this.#checks.set(key, check)
    return check
  }

  async #open(): Promise<Engines> {
    const own = await this.#options.openOwn()
    return { own, records: await this.#options.openRecords() }
  }

  async #checkPort(): Promise<void> {
    const { port, sharesDriver } = this.#options
    const { own, records } = await this.#open()
    const placements = await records.store.list(placementSpace(port), { limit: 1_000 })
    for (const { key, value, version } of placements) {
      const engine = JSON.parse(value) as string
      if (!sharesDriver && engineFamily(engine) === engineFamily(own.name)) continue
      const hasMovedOn = !sharesDriver && this.#moveState(own) === 'arrived'
      if (!hasMovedOn) throw this.#strandedError(engine, own.name, records.name)
      const moved = JSON.stringify(own.name)
      await records.store.put({ space: placementSpace(port), key, value: moved, expected: version })
    }
  }

  async #place(space: string): Promise<void> {
    const engines = await this.#open()
    const { own, records } = engines
    const placements = placementSpace(this.#options.port)
    if ((await records.store.get(placements, space)) !== undefined) return
    if (await this.#isOneStore(engines)) return
    const isOldCopy = this.#moveState(records) === 'left'
    const stranded = isOldCopy ? [] : await records.store.list(space, { limit: 1 })
    if (stranded.length > 0) throw this.#strandedError(records.name, own.name)
    const value = JSON.stringify(own.name)
    await records.store.put({ space: placements, key: space, value, expected: 'absent' })
  }

  /**
   * Two drivers may have the same server, also under two addresses, and then no data is left behind. This writes a random key
   * through one driver and looks for it through the other.
   */
  async #isOneStore({ own, records }: Engines): Promise<boolean> {
    if (engineFamily(own.name) !== engineFamily(records.name)) return false
    const space = 'placement:probe'
    const key = this.#context.runtime.random.id('probe')
    await own.store.put({ space, key, value: '1', expected: 'absent', expiresInMs: probeTtlMs })
    return (await records.store.get(space, key)) !== undefined
  }

  #moveState({ moveMark }: OpenEngine): PortMark['state'] | undefined {
    return parseMark(moveMark).ports[this.#options.port]?.state
  }

  /** @param recordsEngine has recorded the source, which may no longer exist. */
  #strandedError(source: string, target: string, recordsEngine?: string): ConfigurationError {
    const { namespace } = this.#context
    const { port } = this.#options
    const scope = `--namespace ${namespace} --ports ${port}`
    const move = `npx holdfast move --from ${source.toUpperCase()}_URL --to ${target.toUpperCase()}_URL ${scope}`
    const sentences = [
      `the ${port} of "${namespace}" are stored on ${source}, and would be left behind by this node, which has ${source === target ? 'another ' : ''}${target} for them`,
      `Name that engine under "${port}", or stop all processes and run "${move}"`,
    ]
    if (recordsEngine !== undefined) {
      sentences.push(
        `If that data is lost or not needed, run "npx holdfast move --unlock --from ${recordsEngine.toUpperCase()}_URL ${scope}"`,
      )
    }
    return new ConfigurationError(sentences.join('. '), { details: { port, source, target } })
  }
}
