/**
 * Workflows. See `../store-kinds.mjs` for the form. A step returns `mode`, so a result of `'write'` shows that the reader
 * replayed the step and did not run it again.
 */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { decadesMs, isRich, rich, secrets } from '../0.3/shared.mjs'
import { all, gate, until } from '../waiting.mjs'

const needs = ['jobs']
const options = { retainMs: decadesMs, ttlMs: 5_000 }
const completed = (result) => ({ status: 'completed', result })
const hasCall = (flows, id, name) =>
  until(async () => (await flows.find(id))?.steps.some((step) => step.name === name))

export const kinds = {
  'encrypted workflows with requests and replies': {
    needs,
    expected: {
      repeated: ['write 1', 'too many', 'write 2'],
      unanswered: 'read 3',
      end: completed(null),
    },
    define({ newNode, mode }) {
      const [node, adding] = [newNode({ namespace: 'request-vault', secrets }), gate(mode)]
      const cart = workflow(node, 'cart', options, async (_, flow) => {
        for (;;) {
          const next = await flow.waitForAny('next', { requests: ['add'], signals: ['paid'] })
          if (next.kind === 'signal') return null
          const { payload: count } = next
          if (count > 9) next.reply(refuse('too many'))
          else
            next.reply(`${await flow.step('add', count === 3 ? adding.pass : () => mode)} ${count}`)
          if (count === 1) return flow.continueAsNew(null)
        }
      })
      const add = (count) =>
        cart.ask('ann', 'add', count, { id: `add-${count}` }).catch(({ message }) => message)
      const addAll = async () => [await add(1), await add(10), await add(2)]
      return {
        async write() {
          await cart.begin(null, { id: 'ann' })
          await addAll()
          await Promise.race([add(3), adding.reached()])
        },
        async read() {
          const found = { repeated: await addAll(), unanswered: await add(3) }
          await cart.signal('ann', 'paid')
          return { ...found, end: await cart.wait('ann') }
        },
      }
    },
  },
  'workflows with streams, tags and an empty signal': {
    needs,
    expected: {
      tagged: ['answer'],
      end: completed({ isEmpty: true }),
      items: ['opened', true, 'closed'],
      resumed: ['closed'],
    },
    define({ node, mode }, facts) {
      const answer = workflow(node, 'answer', options, async (_, flow) => {
        const first = await flow.waitForSignal('go', { timeoutMs: decadesMs })
        flow.emit('words', 'opened')
        flow.tag({ stage: 'review' })
        await flow.step('write', ({ emit }) => emit('words', mode === 'write' ? rich() : mode))
        await flow.waitForSignal('approved')
        flow.emit('words', 'closed')
        return { isEmpty: first === null }
      })
      const values = async (after) =>
        (await all(answer.stream('answer', 'words', after))).map(({ value }) =>
          typeof value === 'string' ? value : isRich(value),
        )
      return {
        async write() {
          await answer.begin(null, { id: 'answer' })
          await answer.signal('answer', 'go')
          await hasCall(answer, 'answer', 'approved')
          for await (const { value, cursor } of answer.stream('answer', 'words'))
            if (value !== 'opened') return { after: cursor }
        },
        async read() {
          const tagged = (await all(answer.list({ tags: { stage: 'review' } }))).map(({ id }) => id)
          await answer.signal('answer', 'approved')
          const end = await answer.wait('answer')
          return { tagged, end, items: await values(), resumed: await values(facts) }
        },
      }
    },
  },
  'workflows with handles of children and signals between runs': {
    needs,
    expected: completed({ packed: 'read', notes: ['write', 'read'] }),
    define({ node, mode }) {
      const packing = gate(mode)
      const pack = job(node, 'pack-later', { retainMs: decadesMs })
      pack.consume(packing.pass, { ttlMs: 5_000 })
      const notes = workflow(node, 'notes', options, async (_, flow) => [
        await flow.waitForSignal('note'),
        await flow.waitForSignal('note'),
      ])
      const order = workflow(node, 'handles', options, async (_, flow) => {
        const listener = await flow.begin('notes', notes, null)
        await flow.signal('before', notes, listener.id, 'note', mode)
        const packed = await (await flow.begin('pack', pack, null)).result()
        await flow.signal('after', notes, listener.id, 'note', mode)
        return { packed, notes: await listener.result() }
      })
      return {
        async write() {
          await order.begin(null, { id: 'order' })
          await packing.reached()
        },
        read: () => order.wait('order'),
      }
    },
  },
  'workflows that clean up or time out': {
    needs,
    expected: {
      cancelled: { status: 'cancelled' },
      cleanup: ['write', 'read'],
      timedOut: 'deadline-exceeded',
    },
    define({ newNode, node, mode }) {
      const mailing = gate(mode)
      let cleanup
      const trial = workflow(node, 'goodbye', options, (_, flow) => {
        flow.onCancel('goodbye', async (after) => {
          cleanup = [await after.step('close', () => mode), await after.step('mail', mailing.pass)]
        })
        return flow.waitForSignal('never')
      })
      const offers = newNode({ namespace: 'offers' })
      // The reader's own timeout would never pass, so it must use the stored deadline.
      const timeoutMs = mode === 'write' ? 10_000 : decadesMs
      const offer = workflow(offers, 'offer', { ...options, timeoutMs }, (_, flow) =>
        flow.waitForSignal('never'),
      )
      return {
        async write() {
          await offer.begin(null, { id: 'ann' })
          await hasCall(offer, 'ann', 'never')
          await offers.stop()
          await trial.begin(null, { id: 'ann' })
          await hasCall(trial, 'ann', 'never')
          await trial.cancel('ann')
          await mailing.reached()
        },
        async read() {
          const cancelled = await trial.wait('ann')
          return { cancelled, cleanup, timedOut: (await offer.wait('ann')).error.code }
        },
      }
    },
  },
  'forked workflows': {
    needs,
    expected: { repeated: 'fork', end: completed(['write', 'read']), next: 'write' },
    define({ node, mode }) {
      const shipping = gate(mode)
      const order = workflow(node, 'forked', options, async (_, flow) => [
        await flow.step('pay', () => mode),
        await flow.step('ship', flow.id === 'original' ? () => refuse('closed') : shipping.pass),
      ])
      const fork = async (id) => (await order.fork('original', { before: 'ship', id })).id
      return {
        async write() {
          await order.run(null, { id: 'original' })
          await fork('fork')
          await shipping.reached()
        },
        read: async () => ({
          repeated: await fork('fork'),
          end: await order.wait('fork'),
          next: (await order.wait(await fork('next'))).result[0],
        }),
      }
    },
  },
}
