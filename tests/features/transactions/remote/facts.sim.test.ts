/** Each side of the wire tells the other what it knows, over every transport. */
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { outbox } from '../../../../src/api/messaging.ts'
import { client, procedure, serve, service } from '../../../../src/api/services.ts'
import {
  branch,
  type LocalBranch,
  type RemoteBranch,
  remoteBranch,
  saga,
  tcc,
  twoPhaseCommit,
} from '../../../../src/api/transactions.ts'
import { refuse, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { sqliteDatabase } from '../../../../src/drivers/sqlite/sql-database.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { caller, shelf } from '../branch/fixture.ts'
import { fakeServices, never } from '../coordinator/fake-services.ts'

type Respond = (
  op: string,
  request: Request,
) => Response | undefined | Promise<Response | undefined>

const status = (code: number, headers = {}) => new Response(null, { status: code, headers })
/** A service behind the option `fetch`, which records the operations that it gets. */
function foreign(respond: Respond = () => undefined, options = {}) {
  const calls: string[] = []
  async function fetch(url: string, init: RequestInit): Promise<Response> {
    const op = String(new URL(url).searchParams.get('op'))
    calls.push(op)
    return (await respond(op, new Request(url, init))) ?? status(200)
  }
  return { calls, remote: remoteBranch('http://127.0.0.1/', { fetch, ...options }) }
}

const transports: Record<
  string,
  (node: HoldfastNode, callee: LocalBranch) => Promise<RemoteBranch>
> = {
  local: async (_, callee) => remoteBranch(callee),
  http: async (_, callee) => foreign((_, request) => callee.fetch(request)).remote,
  async rpc(node, callee) {
    const contract = service(callee.name, { procedures: { call: procedure() } })
    serve(node, contract, { call: callee.rpc })
    await node.start()
    return remoteBranch(client(node, contract, { timeoutMs: 1_000 }).call)
  },
}
const declined = { run: () => refuse('declined') }

describe.each(Object.entries(transports))('over %s', (_, connect) => {
  it(
    'a refusal is final and has details, and a bigint becomes a string',
    withNode(async ({ node }) => {
      const run = (cents: number) => (cents > 5 ? refuse('no', { left: 5n }) : { id: 2n ** 62n })
      const remote = await connect(
        node,
        branch(node, 'pay', { database: shelf(node).database, run }),
      )
      const send = caller(node, remote, 'saga')
      expect(await send('action', 'a', 1)).toEqual({
        status: 'done',
        result: { id: '4611686018427387904' },
      })
      expect(await send('action', 'b', 9)).toEqual({
        status: 'refused',
        reason: 'no',
        details: { left: '5' },
        isFinal: true,
      })
      expect(await caller(node, remote, 'msg')('action', 'c', 9)).not.toHaveProperty('isFinal')
      const lossy = { ...remote, send: vi.fn(remote.send).mockRejectedValueOnce(new Error('502')) }
      const end = await saga(node, 'place').step('pay', { remote: lossy, pivot: true }).run(9)
      expect(end).toEqual({ status: 'rolled-back', reason: 'no' })
    }),
  )

  it(
    'a request that the branch rejects does not block the rollback',
    withNode(async ({ node }) => {
      const remote = await connect(node, shelf(node).reserve)
      expect((await saga(node, 'place').step('a', { remote }).run(1)).status).toBe('rolled-back')
      expect((await twoPhaseCommit(node, 'xa').step('a', { remote }).run(1)).status).toBe(
        'rolled-back',
      )
    }),
  )

  it(
    'a branch reports its state, and fails a rollback whose first phase it lacks',
    withNode(async ({ node }) => {
      const { reserve, read } = shelf(node)
      const remote = await connect(node, reserve)
      const [send, ask] = [caller(node, remote), caller(node, remote, 'tcc', { asksState: true })]
      const cancelApplied = caller(node, remote, 'tcc', { isApplied: true })
      await expect(cancelApplied('cancel', 'a', 1)).rejects.toMatchObject({ outcome: 'unknown' })
      for (const [state, next] of [
        ['not-applied', 'try'],
        ['applied', 'confirm'],
        ['committed', 'confirm'],
      ] as const) {
        expect(await ask('cancel', 'a', 1)).toEqual({ status: 'ongoing', state })
        expect((await send(next, 'a', 1)).status).toBe('done')
      }
      await send('try', 'b', 1)
      for (const _ of [1, 2]) expect((await cancelApplied('cancel', 'b', 1)).status).toBe('done')
      expect(read()).toEqual([9, 1])
    }),
  )
})

describe.each(['connection', 'sqliteDatabase'])('on a %s', (kind) => {
  const open = (node: HoldfastNode) =>
    kind === 'connection'
      ? shelf(node).database
      : sqliteDatabase(node, { path: '/a.db', migrations: [] })

  it.each([
    ['as it was sent', z.object({ day: z.string() }), { day: '2030-01-01' }],
    [
      'with its defaults and transforms',
      z.object({
        day: z.coerce.date(),
        note: z.string().default(vi.fn(() => 'late').mockReturnValueOnce('早')),
      }),
      { day: new Date('2030-01-01'), note: '早' },
    ],
  ])('the second phase gets the accepted input %s', (_, schema, expected) =>
    withNode(async ({ node }) => {
      let isOpen = true
      const seen: unknown[] = []
      const see = (input: unknown) => seen.push(input) && []
      const input = schema.refine(() => isOpen)
      const seat = branch(node, 'seat', {
        database: await open(node),
        input,
        try: see,
        confirm: see,
        cancel: see,
      })
      const send = caller(node, remoteBranch(seat))
      await send('try', 'a', { day: '2030-01-01' })
      isOpen = false
      await send('confirm', 'a', { day: '2030-01-01' })
      expect(seen).toEqual([expected, expected])
    })(),
  )

  it.each(['saga', 'tcc'])(
    'a %s repeats a rollback that has reached another database',
    (protocol) =>
      withNode(async ({ node }) => {
        const database = await open(node)
        const undone: string[] = []
        const replicas = ['right', 'wrong'].map((name) => {
          const undo = (_: unknown) => undone.push(name) && []
          const nothing = () => []
          const handlers =
            protocol === 'saga'
              ? { run: nothing, compensate: undo }
              : { try: nothing, confirm: nothing, cancel: undo }
          return branch(node, name, { database, ...handlers })
        })
        const { remote, calls } = foreign((_, request) =>
          replicas[(calls.length + 1) % 2].fetch(request),
        )
        const place =
          protocol === 'saga'
            ? saga(node, 'place').step('a', { remote }).step('b', declined)
            : tcc(node, 'place')
                .step('a', { remote })
                .step('b', { try: declined.run, confirm() {}, cancel() {} })
        expect((await place.run(1)).status).toBe('rolled-back')
        expect([undone, calls.length]).toEqual([['right'], 3])
      })(),
  )
})

const protocols = { saga, tcc, twoPhaseCommit } as Record<string, typeof tcc>

describe.each(Object.entries(protocols))('a %s', (_, define) => {
  it(
    'ends a rollback that is rejected like every attempt before it',
    withNode(async ({ node }) => {
      const event = vi.spyOn(node.observer, 'event')
      const { remote } = foreign(() => status(422))
      const place = define(node, 'place').each('a', { remote, items: () => [1] })
      expect((await place.run(1, { id: 'x' })).status).toBe('rolled-back')
      expect(event).toHaveBeenCalledWith('rollbackRejected', {
        name: 'place',
        id: 'x',
        step: 'a/0',
        status: 422,
      })
    }),
  )

  it(
    'ends a rejected rollback although the first attempt was throttled',
    withNode(async ({ node }) => {
      const { remote, calls } = foreign(() =>
        calls.length === 1 ? status(429, { 'retry-after': '1' }) : status(422),
      )
      const place = define(node, 'place').step('a', { remote })
      await place.begin(1, { id: 'x' })
      await sleep(node.runtime.timers, 20_000)
      expect((await place.find('x'))?.end?.status).toBe('rolled-back')
    }),
  )

  it.each([
    [500, 422],
    [400, 422],
  ])('keeps a rollback open after %i to the first attempt and %i to the rollback', (first, last) =>
    withNode(async ({ node }) => {
      const { remote, calls } = foreign((op) =>
        status(calls.length === 1 || (first === 400 && /try|action/.test(op)) ? first : last),
      )
      const place = define(node, 'place').step('a', { remote })
      await place.begin(1, { id: 'x' })
      await sleep(node.runtime.timers, 20_000)
      expect((await place.find('x'))?.status).toBe('running')
    })(),
  )

  it.each([
    [8, 'committed'],
    [Number.POSITIVE_INFINITY, 'rolled-back'],
  ])('waits as Retry-After asks: after %d times it is %s', (times, expected) =>
    withNode(async ({ node }) => {
      const atMs: number[] = []
      const { remote } = foreign((op) =>
        /try|action/.test(op) && atMs.push(node.runtime.clock.monotonicMs()) <= times
          ? status(429, { 'retry-after': '3' })
          : undefined,
      )
      expect((await define(node, 'place').step('a', { remote }).run(1)).status).toBe(expected)
      expect(atMs[8] - atMs[0]).toBeGreaterThanOrEqual(24_000)
    })(),
  )
})

it(
  'a pivot that is rejected every time rolls back',
  withNode(async ({ node }) => {
    const { remote } = foreign(() => status(413))
    const end = await saga(node, 'place').step('a', { remote, pivot: true }).run(1)
    expect(end.status).toBe('rolled-back')
  }),
)

it.each([
  new UnavailableError('the circuit is open', { details: { retryAfterMs: 1e9 } }),
  refuse('no'),
])('a request that its fetch has not sent needs no compensation: %s', (error) =>
  withNode(async ({ node }) => {
    const { remote, calls } = foreign(() => Promise.reject(error))
    expect((await saga(node, 'place').step('a', { remote }).run(1)).status).toBe('rolled-back')
    expect(calls).toEqual(Array(5).fill('action'))
  })(),
)

it(
  'a step without a URL for compensate has nothing to undo',
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture)
    const action = 'http://127.0.0.1/check'
    const place = saga(node, 'place').step('a', { remote: remoteBranch({ action }) })
    expect(() =>
      place.step('b', { remote: remoteBranch({ action, compensate: undefined }) }),
    ).toThrow('"compensate"')
    expect((await place.step('b', declined).run(1)).status).toBe('rolled-back')
    expect(calls).toEqual(['action 010000 1'])
    await node.stop()
  }),
)

it(
  'a headers function gets its call',
  withNode(async ({ node }) => {
    const headers = vi.fn(() => ({}))
    const { remote } = foreign(undefined, { headers })
    await tcc(node, 'place').step('a', { remote }).run({ tenant: 'ann' }, { id: 'x' })
    const call = { input: { tenant: 'ann' }, id: expect.stringContaining('place/x/a') }
    expect(headers.mock.calls).toEqual([
      [{ ...call, operation: 'try' }],
      [{ ...call, operation: 'confirm' }],
    ])
  }),
)

it(
  'a message waits as Retry-After asks, and 201 delivers it',
  withNode(async ({ node: first, another }) => {
    const { db, database } = shelf(first)
    const node = another({ database })
    const { remote, calls } = foreign(() =>
      calls.length === 1 ? status(503, { 'retry-after': '60' }) : status(201),
    )
    const rewards = outbox(node, 'rewards', { to: remote })
    await node.start()
    db.exec('BEGIN')
    rewards.send(db, remote, 1)
    db.exec('COMMIT')
    await sleep(node.runtime.timers, 50_000)
    expect(calls).toHaveLength(1)
    await sleep(node.runtime.timers, 100_000)
    expect(calls).toHaveLength(2)
    await node.stop()
  }),
)

it(
  'a branch keeps the digits of its input, or rejects input that a parser has rounded',
  withNode(async ({ node }) => {
    const run = vi.fn()
    const take = branch(node, 'take', { database: shelf(node).database, run })
    const url = 'http://127.0.0.1/?branch_id=01&trans_type=saga&op=action'
    const body = '{"id":1879234567890123457}'
    await take.fetch(new Request(`${url}&gid=a`, { method: 'POST', body }))
    expect(run.mock.calls[0][0]).toEqual({ id: '1879234567890123457' })
    const headers = { 'content-type': 'application/json' }
    const parsed = { method: 'POST', url: `${url}&gid=b`, headers, body: JSON.parse(body) }
    const relayed = { ...headers, 'holdfast-id': 'a', 'holdfast-input': 'foreign' }
    for (const request of [parsed, { ...parsed, headers: relayed }]) {
      const writeHead = vi.fn()
      await take.handle(request, { headersSent: false, writeHead, end() {} })
      expect(writeHead.mock.calls[0][0]).toBe(400)
    }
    expect(run).toHaveBeenCalledOnce()
  }),
)

describe('recovery without a decision', () => {
  /** The log stops during the last try, as in a backup. `stock` has then confirmed, or has not. */
  async function restore(fixture, { isConfirmed = true, downMs = 0 }) {
    const { timers, clock } = fixture.node.runtime
    const [stock, pay] = [shelf(fixture.node, 'stock'), shelf(fixture.node, 'pay')]
    const others: string[] = []
    let gid = ''
    let upAtMs = 0
    const define = (node: HoldfastNode, hangs: boolean) =>
      tcc(node, 'place')
        .step('dtm', { remote: foreign((op) => void others.push(op)).remote })
        .step(
          'stock',
          foreignBranch(stock.reserve, () => clock.monotonicMs() < upAtMs),
        )
        .step(
          'pay',
          foreignBranch(pay.reserve, () => false, hangs),
        )
    function foreignBranch(callee: LocalBranch, isDown: () => boolean, hangs = false) {
      const { remote } = foreign(async (_, request) => {
        gid = String(new URL(request.url).searchParams.get('gid'))
        const response = isDown() ? status(502) : await callee.fetch(request)
        return hangs && others.length > 2 ? never() : response
      })
      return { remote }
    }
    const first = await fakeServices(fixture)
    const before = define(first.node, true)
    await before.run(0)
    await before.begin(1, { id: 'x' })
    await sleep(timers, 1_000)
    await first.crash()
    if (isConfirmed)
      await caller(fixture.node, remoteBranch(stock.reserve), 'tcc', { branchId: '020000' })(
        'confirm',
        gid,
        1,
      )
    others.length = 0
    upAtMs = clock.monotonicMs() + downMs
    const { node } = await fakeServices(fixture)
    const place = define(node, false)
    await node.start()
    await sleep(timers, 700_000)
    return { node, place, others, pay }
  }

  it.each([0, 12_000])(
    'parks if a branch has confirmed, also one that is down for %i ms',
    (downMs) =>
      withNode(async (fixture) => {
        const { node, place, others, pay } = await restore(fixture, { downMs })
        expect(await place.find('x')).toMatchObject({ status: 'parked', decision: 'committed' })
        expect([others, pay.read()]).toEqual([[], [9, 0]])
        await place.retry('x')
        expect((await place.wait('x')).status).toBe('committed')
        expect([others, pay.read()]).toEqual([['confirm'], [9, 1]])
        await node.stop()
      })(),
  )

  it.each([0, 1e9])('cancels the others if none has, also if one is down for %i ms', (downMs) =>
    withNode(async (fixture) => {
      const { node, others, pay } = await restore(fixture, { isConfirmed: false, downMs })
      expect([others, pay.read()]).toEqual([['cancel'], [10, 0]])
      await node.stop()
    })(),
  )
})
