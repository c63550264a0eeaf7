/**
 * Two banks for the examples of two-phase and three-phase commit. The coordinators, their log and their recovery are Holdfast's
 * production code, in the simulator. The banks are models of XA databases, because SQLite cannot prepare a transaction.
 * `transfer/two-phase-commit.mjs` uses real servers.
 */
import { UnavailableError } from 'holdfast/ports'
import { sleep } from 'holdfast/runtime'
import { inVirtualTime } from 'holdfast/testing'

/** One account of 100. It implements the port `BranchDatabase`, and calls `report` after each durable change. */
function bank(name, report) {
  const [notes, prepared] = [new Map(), new Map()]
  const state = { name, balance: 100, prepared, cutOffFrom: new Set() }
  const note = (key, value) => notes.get(key) ?? notes.set(key, value).get(key)

  function finish({ key }, outcome) {
    const branch = prepared.get(key)
    if (branch === undefined) return note(key, 'rolled-back')
    prepared.delete(key)
    if (outcome === 'committed') state.balance += branch.tx.change
    report(`${name}: ${outcome === 'committed' ? 'XA COMMIT' : 'XA ROLLBACK'}`)
    return note(key, outcome)
  }
  function prepare(id, tx) {
    if (notes.has(id.key)) throw new UnavailableError('the branch was rolled back')
    prepared.set(id.key, { id, tx })
    report(`${name}: XA PREPARE`)
  }
  function preCommit(key, value) {
    if (!notes.has(key) && value === 'pre-committed') report(`${name}: pre-commit`)
    return note(key, value)
  }
  function branches({ timers, identity }) {
    const remote =
      (work) =>
      async (...args) => {
        await sleep(timers, 10)
        if (state.cutOffFrom.has(identity.machine)) throw new UnavailableError(`${name} is cut off`)
        const result = work(...args)
        await sleep(timers, 10)
        return result
      }
    const begin = (id, tx = { change: 0 }) => ({
      tx,
      prepare: remote(() => prepare(id, tx)),
      finish: remote((outcome) => void finish(id, outcome)),
      abandon() {},
    })
    return {
      prepares: true,
      async check() {},
      async forget() {},
      begin: remote(begin),
      note: remote(preCommit),
      finish: remote(finish),
      prepared: remote(() => [...prepared.values()].map(({ id }) => id)),
    }
  }
  return Object.assign(state, { branches })
}

/**
 * A first coordinator moves 30 from bank A to bank B, and a standby runs beside it.
 * @param protocol `(node, options) => twoPhaseCommit(…)`
 * @param fault `strike` is called when a bank reports the line `after`. Then `story` observes what follows.
 */
export function simulateTransfer(protocol, fault, story) {
  return inVirtualTime(async (world, runtime) => {
    function report(line) {
      console.log(`  ${line}`)
      if (line === fault?.after) fault.strike(scene)
    }
    const [a, b] = [bank('bank A', report), bank('bank B', report)]
    const define = (node) =>
      protocol(node, { version: 1, ttlMs: 1_000 })
        .step('debit', { database: a, run: (cents, { tx }) => (tx.change -= cents) })
        .step('credit', { database: b, run: (cents, { tx }) => (tx.change += cents) })

    const node = world.node(runtime, { observe: [] })
    const standby = define(node)
    await node.start()
    const coordinator = world.machine('first').process('coordinator', async (own) => {
      await define(world.node(own, { observe: [] })).begin(30, { id: 'transfer-1' })
      await new Promise(() => {})
    })
    const show = (one) =>
      `${one.name} has ${one.balance}${one.prepared.size > 0 ? ' (LOCKED)' : ''}`
    const scene = {
      crashCoordinatorAndLog() {
        console.log('  The coordinator crashes, and the standby cannot reach the log.')
        coordinator.kill()
        world.faults.partition('machine', 'store')
      },
      splitNetwork() {
        console.log(
          '  The network splits: the coordinator and bank A | the standby, the log and bank B.',
        )
        world.faults.partition('first', 'store')
        a.cutOffFrom.add('machine')
        b.cutOffFrom.add('first')
      },
      heal() {
        console.log('  The network heals.')
        world.faults.heal()
        for (const one of [a, b]) one.cutOffFrom.clear()
      },
      async wait(seconds) {
        await sleep(runtime.timers, seconds * 1_000)
        console.log(`  After ${seconds} s: ${show(a)}, ${show(b)}.`)
      },
      async showResult() {
        const { status } = await standby.wait('transfer-1')
        console.log(`  Result: ${status}. The banks have ${a.balance + b.balance} together.`)
      },
    }
    await story(scene)
    await node.stop()
  })
}
