/**
 * Runs `holdfast uninstall`. It plans for every store before it changes any.
 */
import process from 'node:process'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { type SyncDatabase, toSqliteValue } from '../../../core/runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import { openStore, type Store, type StoreAddress } from '../../move/store.ts'
import { type Plan, Planner, type Target } from '../../uninstall/uninstall.ts'
import { printErrorLine, printLine } from '../command-line/output.ts'
import { resolveAddress } from '../move/address.ts'
import { schemeOf } from '../store/drivers.ts'
import { defaultFile } from '../store/sqlite-store.ts'

interface UninstallValues {
  readonly namespace: string | undefined
  readonly all: boolean
  readonly store: readonly string[] | undefined
  readonly schema: string | undefined
  readonly confirm: boolean
  readonly 'abandon-work': boolean
}

const watchMs = 15_000

export async function runUninstall(values: UninstallValues): Promise<number> {
  const { namespace, all, schema } = values
  if (all === (namespace !== undefined))
    throw new InvalidArgumentError('expected either --namespace NAME or --all')
  const stores = new Set(values.store ?? [process.env.HOLDFAST_STORE || defaultFile(namespace)])
  const isPostgres = (store: string): boolean => schemeOf(store)?.startsWith('postgres') === true
  if (schema !== undefined && ![...stores].some(isPostgres))
    throw new InvalidArgumentError('--schema was given, and no store is on Postgres')
  const runtime = nodeRuntime()
  const targets: OpenTarget[] = []
  const reported = new Set<string>()
  function waiting(what: string): void {
    if (!reported.has(what)) printErrorLine(what)
    reported.add(what)
  }
  try {
    const plans: Plan[] = []
    for (const store of stores) {
      const address = await resolveAddress('store', store, isPostgres(store) ? schema : undefined)
      const target = new OpenTarget(runtime, address)
      targets.push(target)
      const plan = await new Planner(target, { runtime, namespace, watchMs, waiting }).plan()
      plans.push(plan)
      printPlan(target.place, plan, namespace)
      for (const what of stores.size === 1 ? plan.elsewhere : [])
        printLine(
          `  keep ${what} on another engine; to remove them too, name that as a further --store`,
        )
    }
    return await carryOut(plans, values)
  } finally {
    for (const target of targets) await target.close()
    await runtime.close()
  }
}

function printPlan(place: string, plan: Plan, namespace: string | undefined): void {
  const { removed, kept, unfinished, namespaces } = plan
  printLine(`${place}:`)
  if (removed.length === 0) printLine('  nothing to remove')
  for (const what of removed) printLine(`  remove ${what}`)
  const others = namespaces.filter((name) => name !== namespace).sort()
  if (others.length > 0)
    printLine(
      `  ${namespace === undefined ? 'remove' : 'keep'} the namespaces ${others.join(', ')}`,
    )
  for (const what of kept) printLine(`  keep ${what}`)
  for (const what of unfinished) printLine(`  unfinished: ${what}`)
}

async function carryOut(plans: readonly Plan[], values: UninstallValues): Promise<number> {
  const refusals = plans.flatMap((plan) => plan.refusals)
  if (!values['abandon-work'] && plans.some(({ unfinished }) => unfinished.length > 0))
    refusals.push('work is unfinished. Let a service finish it, or add --abandon-work to delete it')
  for (const refusal of refusals) printErrorLine(`holdfast: ${refusal}`)
  const steps = plans.flatMap((plan) => plan.steps)
  if (refusals.length > 0) {
    printLine('Nothing was changed.')
    return 1
  }
  if (steps.length === 0) return 0
  if (!values.confirm) {
    printLine('Nothing was changed. To remove this, add --confirm.')
    return 0
  }
  try {
    for (const step of steps) await step()
  } catch (cause) {
    const message = `${errorMessage(cause)}. The uninstall is unfinished; run the same command again`
    throw new OutcomeUnknownError(message, { cause })
  }
  printLine('Removed.')
  return 0
}

/** A store on the command line of `holdfast uninstall`, and the connections that were opened to it. */
class OpenTarget implements Target {
  readonly place: string
  readonly isFile: boolean
  readonly #address: StoreAddress
  readonly #runtime: Runtime
  readonly #stores = new Map<string, Store>()
  #file: SyncDatabase | undefined

  constructor(runtime: Runtime, address: StoreAddress) {
    this.place = address.place
    this.isFile = address.driver.name === 'sqlite'
    this.#address = address
    this.#runtime = runtime
  }

  async openStore(namespace: string): Promise<Store | undefined> {
    const known = this.#stores.get(namespace)
    if (known !== undefined) return known
    try {
      const store = await openStore('the store', this.#address, {
        runtime: this.#runtime,
        namespace,
      })
      this.#stores.set(namespace, store)
      return store
    } catch (error) {
      const isApplications = this.isFile && isHoldfastError(error) && error.code === 'configuration'
      if (isApplications) return undefined
      throw error
    }
  }

  async openDatabase(): Promise<DatabaseStore | undefined> {
    const [store] = this.#stores.values()
    if (!this.isFile) return store?.database
    const file = loadSqlite().open(this.place)
    this.#file = file
    file.exec('PRAGMA busy_timeout = 5000')
    const old = file
      .prepare("SELECT 1 FROM sqlite_master WHERE name = 'holdfast_work_queue'")
      .run([])
    if (old.rows.length > 0)
      throw new InvalidArgumentError(`${this.place} is a store of release 0.1; delete the file`)
    return {
      dialect: 'sqlite',
      async run({ text, values }) {
        const { rows } = file.prepare(numberPlaceholders(text, '?')).run(values.map(toSqliteValue))
        return { rows, changed: rows.length }
      },
      listen: () => () => {},
      notify() {},
    }
  }

  async close(): Promise<void> {
    this.#file?.close()
    for (const store of this.#stores.values()) await store.close()
  }
}
