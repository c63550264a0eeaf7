/**
 * Workflows. See `../store-kinds.mjs` for the form. A step returns `mode`, so a result of `'write'` shows that the reader
 * replayed the step and did not run it again.
 */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { gate, until } from '../waiting.mjs'
import { decadesMs, isRich, nodeWithCut, pick, rich, secrets } from './shared.mjs'

const needs = ['jobs']
const options = { retainMs: decadesMs, ttlMs: 5_000 }
const completed = (result) => ({ status: 'completed', result })
const stepsOf = ({ steps }) => steps.map(({ kind, name, status }) => `${kind} ${name} ${status}`)

/** Waits until the run has stored the call `name` with this status. */
const stored = (flows, id, name, status) =>
  until(async () =>
    (await flows.find(id))?.steps.some((step) => step.name === name && step.status === status),
  )

const running = {
  'workflows in a step': {
    needs,
    expected: {
      status: 'completed',
      result: { reserved: true, caught: 'sold out', loop: ['write', 'write'], paid: 'read' },
      areValuesAsBefore: true,
      errors: ['flaky'],
      progress: 'paying',
    },
    define({ node, mode }, facts) {
      const paying = gate(mode)
      let values
      function reserve({ attempt }) {
        if (attempt === 1) throw new Error('flaky')
        return mode === 'write' ? rich() : mode
      }
      const checkout = workflow(node, 'checkout', options, async (_, flow) => {
        const reserved = await flow.step('reserve', reserve, { backoff: { baseMs: 1, capMs: 1 } })
        const caught = await flow
          .step('gift', () => (mode === 'write' ? refuse('sold out') : mode))
          .catch(({ message }) => message)
        const loop = [await flow.step('line', () => mode), await flow.step('line', () => mode)]
        const drawn = [flow.now(), flow.random(), flow.uuid('invoice'), flow.patched('gifts')]
        flow.progress('paying')
        const paid = await flow.step('pay', ({ id }) => {
          values = [...drawn, id]
          return paying.pass()
        })
        return { reserved: isRich(reserved), caught, loop, paid }
      })
      return {
        async write() {
          await checkout.begin(null, { id: 'order' })
          await paying.reached()
          return { values }
        },
        async read() {
          const end = await checkout.wait('order')
          const { steps, progress } = await checkout.find('order')
          return {
            ...end,
            areValuesAsBefore: JSON.stringify(values) === JSON.stringify(facts.values),
            errors: steps[0].errors.map(({ error }) => error.message),
            progress,
          }
        },
      }
    },
  },
  'sleeping workflows': {
    needs,
    expected: {
      short: completed(['write', 'read']),
      long: { status: 'running', steps: ['step before completed', 'sleep trial waiting'] },
      cancelled: { status: 'cancelled' },
    },
    define({ newNode, mode }) {
      const node = newNode({ namespace: 'trials' })
      const trial = workflow(node, 'trial', options, async (durationMs, flow) => {
        const before = await flow.step('before', () => mode)
        await flow.sleep('trial', durationMs)
        return [before, await flow.step('after', () => mode)]
      })
      return {
        async write() {
          for (const [id, durationMs] of Object.entries({ long: decadesMs, short: 5_000 })) {
            await trial.begin(durationMs, { id })
            await stored(trial, id, 'trial', 'waiting')
          }
          await node.stop()
        },
        async read() {
          const [short, long] = [await trial.wait('short'), await trial.find('long')]
          await trial.cancel('long')
          return {
            short,
            long: { status: long.status, steps: stepsOf(long) },
            cancelled: await trial.wait('long'),
          }
        },
      }
    },
  },
  'encrypted workflows with signals': {
    needs,
    expected: {
      unread: ['note'],
      continuations: 1,
      end: completed({ items: ['kettle', 'soap', 'towel'], opened: 'write', note: true }),
    },
    define({ newNode, mode }) {
      const node = newNode({ namespace: 'flow-vault', secrets })
      const cart = workflow(node, 'cart', { ...options, version: 2 }, async (items, flow) => {
        if (items.length === 0) return flow.continueAsNew([await flow.waitForSignal('added')])
        const opened = await flow.step('open', () => mode)
        while (items.length < 3)
          items.push(await flow.waitForSignal('added', { timeoutMs: decadesMs }))
        return { items, opened, note: isRich(await flow.waitForSignal('note')) }
      })
      const add = (item) => cart.signal('ann', 'added', item, { id: item })
      return {
        async write() {
          await cart.signalOrBegin('ann', 'added', 'kettle', [], { id: 'kettle' })
          await cart.signal('ann', 'note', rich())
          await add('soap')
          await stored(cart, 'ann', 'open', 'completed')
          await until(async () => (await cart.find('ann')).steps.length === 3)
        },
        async read() {
          const { signals, continuations } = await cart.find('ann')
          // The first two are repeats, from before and after `continueAsNew`.
          for (const item of ['kettle', 'soap', 'towel']) await add(item)
          const unread = signals.map(({ name }) => name)
          return { unread, continuations, end: await cart.wait('ann') }
        },
      }
    },
  },
  'workflows with children': {
    needs,
    expected: { end: completed(['write', 'read', ['write', 'read']]), parent: 'ship-all order' },
    define({ node, mode }) {
      const [packing, labelling] = [gate(mode), gate(mode)]
      const pack = job(node, 'pack', { retainMs: decadesMs })
      pack.consume((isSlow) => (isSlow ? packing.pass() : mode), { ttlMs: 5_000 })
      const label = workflow(node, 'label', options, async (_, flow) => [
        await flow.step('draft', () => mode),
        await flow.step('print', labelling.pass),
      ])
      const shipAll = workflow(node, 'ship-all', options, async (_, flow) => {
        const ended = await flow.run('ended', pack, false)
        const others = [flow.run('running', pack, true), flow.run('nested', label, null)]
        return [ended, ...(await Promise.all(others))]
      })
      return {
        async write() {
          await shipAll.begin(null, { id: 'order' })
          await Promise.all([packing.reached(), labelling.reached()])
        },
        async read() {
          const end = await shipAll.wait('order')
          const { child } = (await shipAll.find('order')).steps.find(({ name }) => name === 'ended')
          const { parent } = await pack.find(child.id)
          return { end, parent: `${parent.name} ${parent.id}` }
        },
      }
    },
  },
  'children whose parent was not told': {
    needs,
    expected: completed('write'),
    define(context) {
      let hasRun = false
      const node = nodeWithCut(context, 'untold', (name) => hasRun && name === 'parent')
      const child = job(node, 'child', { retainMs: decadesMs })
      child.consume(() => {
        hasRun = true
        return context.mode
      })
      const parent = workflow(node, 'parent', options, (_, flow) => flow.run('only', child, null))
      return {
        async write() {
          await parent.begin(null, { id: 'order' })
          await until(async () => (await child.stats()).completed === 1)
        },
        read: () => parent.wait('order'),
      }
    },
  },
  'transactional steps that only their database knows': {
    needs: ['jobs', 'database'],
    expected: completed('write'),
    define(context) {
      const { own, mode, engine } = context
      let hasRun = false
      const node = nodeWithCut(context, 'ledger', () => hasRun)
      function work() {
        hasRun = true
        return engine === 'sqlite' ? mode : Promise.resolve(mode)
      }
      const credit = workflow(node, 'credit', options, (_, flow) =>
        flow.transaction('credit', own.database, work),
      )
      return {
        async write() {
          await credit.begin(null, { id: 'order' })
          const notes = () => own.query('SELECT id FROM holdfast_workflow_step')
          await until(async () => hasRun && (await notes()).length === 1)
        },
        read: () => credit.wait('order'),
      }
    },
  },
}

const failing = {
  'compensating workflows': {
    needs,
    expected: {
      refused: { status: 'failed', message: 'declined' },
      cancelled: { status: 'cancelled' },
      undone: ['cancelled seat write', 'refused seat write'],
    },
    define({ node, mode }) {
      const [undoing, undone] = [{ refused: gate(mode), cancelled: gate(mode) }, []]
      const trip = workflow(node, 'trip', options, async (_, flow) => {
        const undo = (name) => (result) => void undone.push(`${flow.id} ${name} ${result}`)
        async function compensate(result) {
          await undoing[flow.id].pass()
          undo('seat')(result)
        }
        await flow.step('seat', () => mode, { compensate })
        await flow.step('room', () => mode, { compensate: undo('room') })
        if (flow.id === 'cancelled') await flow.waitForSignal('never')
        await flow.step('pay', () => refuse('declined'))
      })
      return {
        async write() {
          for (const id of Object.keys(undoing)) await trip.begin(null, { id })
          await stored(trip, 'cancelled', 'never', 'waiting')
          await trip.cancel('cancelled')
          await Promise.all(Object.values(undoing).map((one) => one.reached()))
        },
        async read() {
          const { status, error } = await trip.wait('refused')
          return {
            refused: { status, message: error.message },
            cancelled: await trip.wait('cancelled'),
            undone: undone.sort(),
          }
        },
      }
    },
  },
  'parked and ended workflows': {
    needs,
    expected: {
      parked: { status: 'parked', cause: 'failed', step: 'ship', message: 'no courier' },
      retried: completed(['write', 'read']),
      skipped: completed(['write', null]),
      forced: { status: 'failed', code: 'forced' },
    },
    define({ node, mode }) {
      const order = workflow(node, 'order', options, async (_, flow) => [
        await flow.step('pay', () => mode, { pivot: true }),
        await flow.step('ship', () => (mode === 'write' ? refuse('no courier') : mode)),
      ])
      return {
        async write() {
          for (const id of ['parked', 'skipped', 'forced']) await order.begin(null, { id })
          await until(async () => (await order.stats()).parked === 3)
          await Promise.all([order.skip('skipped'), order.force('forced', 'refunded by hand')])
          await Promise.all([order.wait('skipped'), order.wait('forced')])
        },
        async read() {
          const [{ status, parked }, forced] = [
            await order.find('parked'),
            await order.wait('forced'),
          ]
          await order.retry('parked')
          return {
            parked: { status, ...pick(parked, 'cause', 'step'), message: parked.error.message },
            retried: await order.wait('parked'),
            skipped: await order.wait('skipped'),
            forced: { status: forced.status, code: forced.error.code },
          }
        },
      }
    },
  },
}

export const kinds = { ...running, ...failing }
