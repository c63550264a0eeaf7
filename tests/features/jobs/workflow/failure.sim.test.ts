import { describe, expect, it } from 'vitest'
import { job } from '../../../../src/api/jobs.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withWorkflows } from '../../../scenarios/workflow/fixture.sim.ts'

/** Long enough for a suspension. Virtual time costs a poll for each second. */
const longMs = 10_000
const down = () => Promise.reject(new Error('down'))
const hang = () => new Promise(() => {})

function undoLog() {
  const undone = []
  const undo = (name) => ({ compensate: (result) => void undone.push([name, result]) })
  return { undone, undo }
}

describe('compensation', () => {
  it(
    'undoes in reverse what took effect or may have, after the running steps',
    withWorkflows(async ({ node, pass }) => {
      const { undone, undo } = undoLog()
      const made = workflow(node, 'w', {}, async (_, flow) => {
        await flow.step('done', () => 1, undo('done'))
        await flow.step('failed', down, { ...undo('failed'), attemptsMax: 2 }).catch(() => {})
        const late = ({ attempt }) => (attempt === 1 ? down() : refuse('no'))
        await flow.step('refused late', late, undo('refused late')).catch(() => {})
        await Promise.all([
          flow.step('slow', () => pass(5_000).then(() => 2), undo('slow')),
          flow.step('refused', () => refuse('declined', { cents: 5 }), undo('refused')),
        ])
      })
      await made.begin(null, { id: 'r' })
      await pass(3_000)
      expect(await made.find('r')).toMatchObject({
        status: 'compensating',
        failure: { message: 'declined' },
      })
      expect(await made.cancel('r')).toBe(false)
      expect(await made.wait('r')).toMatchObject({
        status: 'failed',
        error: { code: 'refused', details: { cents: 5 } },
      })
      expect(undone).toEqual([
        ['slow', 2],
        ['refused late', undefined],
        ['failed', undefined],
        ['done', 1],
      ])
    }),
  )

  it(
    'follows a cancel, which aborts the running step and does not resume the function',
    withWorkflows(async ({ node, pass }) => {
      const { undone, undo } = undoLog()
      const aborted = ({ signal }) =>
        new Promise((_, reject) => signal.addEventListener('abort', () => reject(signal.reason)))
      const made = workflow(node, 'w', {}, async (kind, flow) => {
        await flow.step('a', () => kind, undo('a'))
        await (kind === 'sleeping'
          ? flow.sleep('nap', longMs)
          : flow.step('b', aborted, undo('b'))
        ).catch(() => {})
        await flow.step('c', () => undone.push('c ran'), undo('c'))
      })
      for (const id of ['sleeping', 'working', 'delayed']) {
        await made.begin(id, { id, delayMs: id === 'delayed' ? longMs : 0 })
        await pass(500)
        expect(await made.cancel(id)).toBe(true)
        expect(await made.wait(id)).toEqual({ status: 'cancelled' })
        expect(await made.cancel(id)).toBe(true)
      }
      expect(undone).toEqual([
        ['a', 'sleeping'],
        ['b', undefined],
        ['a', 'working'],
      ])
    }),
  )

  it(
    'covers a step that a crash interrupted before anything of it was stored',
    withWorkflows(async ({ node, pass, deploy }) => {
      const { undone, undo } = undoLog()
      const define = (on, concurrency = 1) =>
        workflow(on, 'w', { concurrency }, (_, flow) => flow.step('a', hang, undo('a')))
      const client = define(node, 0)
      const first = await deploy(define)
      await first.app.begin(null, { id: 'r' })
      await pass(300)
      first.kill()
      expect(await client.cancel('r')).toBe(true)
      await deploy(define)
      expect(await client.wait('r')).toEqual({ status: 'cancelled' })
      expect(undone).toEqual([['a', undefined]])
    }),
  )

  it(
    'that refuses parks the run until an operator retries, skips or forces it',
    withWorkflows(async ({ node, pass }) => {
      const { undone, undo } = undoLog()
      const parked = []
      node.on('workflowParked', ({ step }) => parked.push(step))
      let isBroken = true
      const made = workflow(node, 'w', { retainMs: 6_000 }, async (id, flow) => {
        await flow.step('a', () => id, undo('a'))
        await flow.step('b', () => id, {
          compensate: () => (isBroken ? refuse('shipped') : undone.push(['b', id])),
        })
        throw new Error('late')
      })
      for (const id of ['retry', 'skip', 'force']) await made.begin(id, { id })
      await pass(12_000)
      expect(parked).toEqual(['b', 'b', 'b'])
      expect(await made.find('skip')).toMatchObject({
        status: 'parked',
        parked: { cause: 'compensation', step: 'b' },
      })
      isBroken = false
      expect([await made.skip('skip', 'a'), await made.retry('unknown')]).toEqual([false, false])
      for (const id of ['retry', 'skip']) {
        expect(await made[id](id)).toBe(true)
        expect((await made.wait(id)).error.message).toBe('late')
      }
      expect(await made.force('force', 'written off')).toBe(true)
      expect((await made.wait('force')).error).toMatchObject({
        code: 'forced',
        message: 'written off',
        outcome: 'unknown',
      })
      expect(undone).toEqual([
        ['b', 'retry'],
        ['a', 'retry'],
        ['a', 'skip'],
      ])
    }),
  )
})

describe('a pivot', () => {
  it(
    'turns a later failure into parking, and refuses a cancel',
    withWorkflows(async ({ node, pass }) => {
      const { undone, undo } = undoLog()
      let charges = 0
      let isBroken = true
      const made = workflow(node, 'w', {}, async (_, flow) => {
        await flow.step('reserve', () => 1, undo('reserve'))
        await flow.step('charge', () => ++charges, { pivot: true })
        try {
          return await flow.step('ship', () => (isBroken ? down() : 'shipped'), { attemptsMax: 2 })
        } catch (error) {
          await flow.step('alert', () => 1)
          throw error
        }
      })
      for (const id of ['retry', 'skip']) await made.begin(null, { id })
      await pass(5_000)
      expect((await made.find('retry')).parked).toMatchObject({
        cause: 'failed',
        step: 'ship',
        error: { message: 'down' },
      })
      expect([await made.cancel('retry'), await made.rollBack('retry', 'no')]).toEqual([
        false,
        false,
      ])
      await made.signal('retry', 'unrelated')
      await pass(1_000)
      expect((await made.find('retry')).status).toBe('parked')
      isBroken = false
      await Promise.all([made.retry('retry'), made.skip('skip', 'ship')])
      expect(await made.wait('retry')).toEqual({ status: 'completed', result: 'shipped' })
      expect(await made.wait('skip')).toEqual({ status: 'completed', result: undefined })
      expect([charges, undone]).toEqual([2, []])
    }),
  )

  it(
    'that refuses is rolled back, and one in doubt only by an operator',
    withWorkflows(async ({ node, pass }) => {
      const { undone, undo } = undoLog()
      const made = workflow(node, 'w', {}, async (id, flow) => {
        await flow.step('reserve', () => id, undo('reserve'))
        await flow.step(
          'charge',
          ({ attempt }) => (id === 'doubt' && attempt === 1 ? down() : refuse('declined')),
          { pivot: true },
        )
      })
      expect((await made.run('sure')).error.message).toBe('declined')
      await made.begin('doubt', { id: 'r' })
      await pass(5_000)
      expect((await made.find('r')).parked.step).toBe('charge')
      expect(await made.rollBack('r', 'the bank has no charge')).toBe(true)
      expect((await made.wait('r')).error).toMatchObject({
        code: 'rolled-back',
        cause: { message: 'declined' },
      })
      expect(undone).toEqual([
        ['reserve', 'sure'],
        ['reserve', 'doubt'],
      ])
    }),
  )
})

describe('children', () => {
  it(
    'give results and errors, which the parent keeps after they have expired',
    withWorkflows(async ({ node }) => {
      const ran = []
      const double = job(node, 'double', { retainMs: 0 })
      double.consume((n) => ran.push(n) && (n < 0 ? refuse('negative') : 2 * n))
      const tree = workflow(
        node,
        'tree',
        { concurrency: 1, retainMs: 1_000 },
        async (depth, flow) => {
          if (depth === 0) return flow.run('leaf', double, 1)
          const both = await Promise.all(
            ['left', 'right'].map((side) => flow.run(side, tree, depth - 1)),
          )
          await flow.sleep('nap', 6_000)
          return both[0] + both[1]
        },
      )
      expect(await tree.run(2)).toEqual({ status: 'completed', result: 8 })
      expect(ran).toHaveLength(4)
      const failing = workflow(node, 'failing', {}, (_, flow) => flow.run('a', double, -1))
      expect((await failing.run(null, { id: 'r' })).error).toMatchObject({
        code: 'refused',
        message: 'negative',
      })
      expect((await failing.find('r')).steps).toMatchObject([
        {
          kind: 'child',
          child: { name: 'double' },
          status: 'failed',
          endedAtMs: expect.any(Number),
        },
      ])
    }),
  )

  it(
    'are cancelled with their parent and compensate first, unless they are detached',
    withWorkflows(async ({ node, pass }) => {
      const { undone, undo } = undoLog()
      const child = workflow(node, 'child', {}, async (name, flow) => {
        await flow.step('a', () => name, undo('in child'))
        if (name !== 'quick') await flow.sleep('nap', longMs)
        return name
      })
      const parent = workflow(node, 'parent', {}, async (_, flow) => {
        await flow.run('quick', child, 'quick', undo('quick'))
        flow.run('detached', child, 'detached', { detached: true })
        await flow.run('slow', child, 'slow', undo('slow'))
      })
      await parent.begin(null, { id: 'r' })
      await pass(2_000)
      await parent.cancel('r')
      expect(await parent.wait('r')).toEqual({ status: 'cancelled' })
      expect(undone).toEqual([
        ['in child', 'slow'],
        ['slow', undefined],
        ['quick', 'quick'],
      ])
      const detached = (await parent.find('r')).steps.find(({ name }) => name === 'detached')
      expect(await child.wait(detached.child.id)).toEqual({
        status: 'completed',
        result: 'detached',
      })
    }),
  )

  it(
    'that lose a race are cancelled at the end, and one that failed after the pivot can be retried',
    withWorkflows(async ({ node, pass }) => {
      let isBroken = true
      const child = workflow(node, 'child', {}, (kind, flow) =>
        kind === 'slow'
          ? flow.sleep('nap', longMs)
          : flow.step('a', () => (isBroken ? refuse('no') : 'yes')),
      )
      const parent = workflow(node, 'parent', {}, async (_, flow) => {
        await flow.step('charge', () => 1, { pivot: true })
        return Promise.race(['slow', 'quick'].map((kind) => flow.run(kind, child, kind)))
      })
      await parent.begin(null, { id: 'r' })
      await pass(2_000)
      isBroken = false
      await parent.retry('r')
      expect(await parent.wait('r')).toEqual({ status: 'completed', result: 'yes' })
      await pass(2_000)
      expect(await child.stats()).toMatchObject({
        failed: 1,
        completed: 1,
        cancelled: 1,
        running: 0,
      })
    }),
  )
})

describe('processes', () => {
  it(
    'that a step keeps crashing park the run',
    withWorkflows(async ({ node, pass, deploy }) => {
      const ids = new Set()
      let attempts = 0
      const define = (on, concurrency = 1) =>
        workflow(on, 'w', { concurrency, ttlMs: 500 }, (_, flow) =>
          flow.step('poison', ({ id, attempt }) => {
            ids.add(id)
            attempts = attempt
            return attempt > 10 ? 'cured' : hang()
          }),
        )
      const client = define(node, 0)
      await client.begin(null, { id: 'r' })
      for (let count = 0; count < 11; count++) {
        const { kill } = await deploy(define)
        await pass(1_000)
        kill()
      }
      expect([attempts, ids.size]).toEqual([10, 1])
      expect((await client.find('r')).parked).toMatchObject({ cause: 'crashes', step: 'poison' })
      await deploy(define)
      await client.retry('r')
      expect((await client.wait('r')).result).toBe('cured')
    }),
  )

  it(
    'that stop finish the running step, start no other, and hand the run over at once',
    withWorkflows(async ({ pass, deploy, events }) => {
      const ran = []
      const define = (process) => (on) =>
        workflow(on, 'w', { ttlMs: 600_000 }, async (_, flow) => {
          for (const name of ['a', 'b'])
            await flow.step(name, () => pass(2_000).then(() => ran.push(`${name} on ${process}`)))
        })
      const old = await deploy(define('old'))
      await old.app.begin(null, { id: 'r' })
      await pass(500)
      await old.node.stop()
      const { app } = await deploy(define('new'))
      await pass(5_000)
      expect((await app.find('r')).status).toBe('completed')
      expect(ran).toEqual(['a on old', 'b on new'])
      expect(events('workflowStepInterrupted')).toEqual([])
    }),
  )

  it(
    'whose drain time runs out leave the step in doubt',
    withWorkflows(async ({ pass, deploy }) => {
      const { undone, undo } = undoLog()
      const define = (work) => (on) =>
        workflow(on, 'w', {}, (_, flow) => flow.step('a', work, undo('a')))
      const old = await deploy(define(hang))
      await old.app.begin(null, { id: 'r' })
      await pass(200)
      await old.node.stop({ drainMs: 100 })
      const { app } = await deploy(define(() => refuse('no')))
      expect((await app.wait('r')).status).toBe('failed')
      expect(undone).toEqual([['a', undefined]])
    }),
  )
})
