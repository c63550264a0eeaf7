/**
 * Makes virtual time wait for database servers. All work on one passes through the `open`, `session` or `transaction` of its driver,
 * whether the node or a feature was given that driver. Features keep the object, so these methods are replaced in place.
 */
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { Driver, DriverContext } from '../../core/ports/driver.ts'
import type { DatabaseSession } from '../../core/ports/transaction.ts'
import { nodeClock, nodeTimers } from '../../core/runtime/nodejs/clock.ts'
import type { Pacer } from './pacer.ts'
import { nodeScope, type Scopes } from './scopes.ts'
import type { Timeline } from './timeline.ts'

type Connect = () => Promise<DatabaseSession<unknown>>

interface Database extends Partial<Driver<'database'>> {
  session?: Connect
  transaction?: (...parameters: unknown[]) => Promise<unknown>
}

/** The test machines that use each driver. Without one, the driver behaves as before. */
const users = new WeakMap<Database, Set<RealDatabases>>()

export class RealDatabases {
  readonly #pacer: Pacer
  readonly #scopes: Scopes
  readonly #timeline: Timeline
  readonly #drivers = new Set<Database>()
  readonly #listeners = new Set<() => void>()

  constructor(pacer: Pacer, scopes: Scopes, timeline: Timeline) {
    this.#pacer = pacer
    this.#scopes = scopes
    this.#timeline = timeline
  }

  /** Looks for drivers of SQL servers among the options of a node or a feature. */
  adopt(options: object): void {
    for (const driver of Object.values(options).filter(isOnServer)) {
      const machines = users.get(driver) ?? RealDatabases.#intercept(driver)
      machines.add(this)
      this.#drivers.add(driver)
    }
  }

  /** A notification of a commit takes real time, or never comes. */
  wakeListeners(): void {
    for (const wake of this.#listeners) this.#scopes.run(nodeScope, wake)
    if (this.#listeners.size > 0) this.#pacer.wake()
  }

  close(): void {
    for (const driver of this.#drivers) users.get(driver)?.delete(this)
    this.#listeners.clear()
  }

  static #intercept(driver: Database): Set<RealDatabases> {
    const machines = new Set<RealDatabases>()
    users.set(driver, machines)
    const open = driver.open?.bind(driver)
    const session = driver.session?.bind(driver)
    const transaction = driver.transaction?.bind(driver)
    if (open !== undefined) {
      driver.open = (context) => {
        const machine = [...machines].find((one) => one.#timeline.clock === context.runtime.clock)
        return machine === undefined ? open(context) : machine.#open(open, context)
      }
    }
    if (session !== undefined) {
      driver.session = () =>
        [...machines].reduce((connect: Connect, one) => () => one.#connect(connect), session)()
    }
    if (transaction !== undefined) {
      driver.transaction = async (...parameters) => {
        // As in `#connect`, the work may wait for virtual time between its statements.
        const ends = [...machines].map((one) => one.#pacer.beginRealTime())
        try {
          return await transaction(...parameters)
        } finally {
          for (const end of ends) end()
        }
      }
    }
    return machines
  }

  /** The driver's own timeouts are about the server, so it gets real time. */
  async #open(
    open: Driver<'database'>['open'],
    context: DriverContext,
  ): ReturnType<Driver<'database'>['open']> {
    const runtime = { ...context.runtime, clock: nodeClock(), timers: nodeTimers() }
    const stores = await this.#hold(() => open({ ...context, runtime }))
    const close = (): Promise<void> => this.#hold(() => stores.close())
    return { ...stores, database: this.#paced(stores.database), close }
  }

  #paced(database: DatabaseStore): DatabaseStore {
    const { session } = database
    return {
      ...database,
      ...(session && { session: () => this.#connect(session) }),
      run: (statement) => this.#hold(() => database.run(statement)),
      listen: (topic, wake) => {
        const listener = (): void => wake()
        const unlisten = this.#scopes.run(nodeScope, () => database.listen(topic, listener))
        this.#listeners.add(listener)
        return () => {
          this.#listeners.delete(listener)
          unlisten()
        }
      },
    }
  }

  #hold<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#pacer.holdTime(() => this.#scopes.run(nodeScope, work))
  }

  /** Statements go straight to the client, and a handler may wait for virtual time in between. So time runs, but at the real pace. */
  async #connect(connect: Connect): ReturnType<Connect> {
    const session = await this.#hold(connect)
    const end = this.#pacer.beginRealTime()
    return {
      ...session,
      release(isClean) {
        end()
        return session.release(isClean)
      },
    }
  }
}

/** SQLite answers at once. */
function isOnServer(value: unknown): value is Database {
  const { name, offers, session } = Object(value) as Database
  const isDatabase = offers?.database === true || (name !== undefined && session !== undefined)
  return isDatabase && name !== 'sqlite' && !Object.isFrozen(value)
}
