/**
 * Holdfast coordinates a service that uses DTM's Python SDK, whose barrier needs MariaDB or MySQL.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import process from 'node:process'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { outbox, transactionalMessage } from '../../../../src/api/messaging.ts'
import { engineSuiteWith, mariadbServer } from '../../../../src/api/testing/engines.ts'
import { checkBranch } from '../../../../src/api/testing.ts'
import { branch, remoteBranch, saga, tcc } from '../../../../src/api/transactions.ts'
import { holdfast } from '../../../../src/node/index.ts'

interface Payment {
  readonly name: string
  readonly cents: number
  /** The service adds a branch for it. */
  readonly fee?: Payment & { readonly url: string }
}

const sdk = '/usr/local/lib/dtmcli'
/** No stall of the machine ends a transaction. */
const timeoutMs = 120_000
const patient = { version: 1, timeoutMs, ttlMs: 60_000 }
const cleanups: (() => unknown)[] = []
let pool: mysql.Pool
let node: ReturnType<typeof holdfast>
let python: string

async function start(): Promise<void> {
  const server = await mariadbServer()
  pool = mysql.createPool({ uri: server.url })
  cleanups.push(
    () => server.stop(),
    () => pool.end(),
  )
  await pool.query('CREATE DATABASE IF NOT EXISTS dtm_barrier')
  await pool.query(`CREATE TABLE IF NOT EXISTS dtm_barrier.barrier (trans_type VARCHAR(45), gid VARCHAR(128), branch_id VARCHAR(128),
    op VARCHAR(45), barrier_id VARCHAR(45), reason VARCHAR(45), UNIQUE (gid, branch_id, op, barrier_id))`)
  await pool.query(
    'CREATE TABLE account (name VARCHAR(50) PRIMARY KEY, free INT, held INT, spent INT)',
  )
  const child = spawn(
    'python3',
    [fileURLToPath(new URL('account.py', import.meta.url)), server.url],
    {
      env: { ...process.env, PYTHONPATH: sdk, no_proxy: '127.0.0.1' },
      stdio: ['pipe', 'pipe', 'inherit'],
    },
  )
  cleanups.push(() => child.kill())
  const [port] = await once(createInterface(child.stdout), 'line')
  python = `http://127.0.0.1:${port}`
  node = holdfast({ namespace: 'shop', otherwise: mariadb(pool), observe: [] })
  cleanups.push(() => node.stop())
  await node.start()
}

async function listen(handle: RequestListener): Promise<string> {
  const server = createServer(handle).listen(0, '127.0.0.1')
  await once(server, 'listening')
  cleanups.push(() => server.close().closeAllConnections())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function openAccount(name: string) {
  await pool.query('INSERT INTO account VALUES (?, 100, 0, 0)', [name])
  return {
    pay: (cents: number): Payment => ({ name, cents }),
    read: async () =>
      (
        await pool.query<mysql.RowDataPacket[]>(
          'SELECT free, held, spent FROM account WHERE name = ?',
          [name],
        )
      )[0][0],
  }
}

const spent = (cents: number) => ({ free: 100 - cents, held: 0, spent: cents })
const eachPayment = (url = python) => ({
  items: (payments: Payment[]) => payments,
  remote: remoteBranch<Payment>(url),
  timeoutMs,
})

describe.skipIf(!existsSync(sdk))('with the SDK that .ci/install installs', () => {
  engineSuiteWith(describe, { controlled: true })(
    'mariadb',
    "a service on DTM's Python SDK",
    () => {
      beforeAll(start)
      afterAll(async () => {
        for (const cleanup of cleanups.reverse()) await cleanup()
      })

      test('TCC confirms all branches, or cancels them', async () => {
        const { pay, read } = await openAccount('tcc')
        const order = tcc<Payment[]>(node, 'order', patient).each('pay', eachPayment())
        // The SDK puts ids into SQL unescaped, and compares them without case.
        for (const id of ["o'1", "O'1"])
          expect(await order.run([pay(1), pay(2)], { id })).toMatchObject({ status: 'committed' })
        expect(await order.run([pay(1), pay(500)], { id: 'o2' })).toMatchObject({
          status: 'rolled-back',
        })
        expect(await read()).toEqual(spent(6))
      })

      test('a saga completes, or compensates', async () => {
        const { pay, read } = await openAccount('saga')
        const trip = saga<Payment[]>(node, 'trip', patient).each('pay', eachPayment())
        expect(await trip.run([pay(1), pay(2)], { id: 'o1' })).toMatchObject({
          status: 'committed',
        })
        expect(await trip.run([pay(1), pay(500)], { id: 'o2' })).toMatchObject({
          status: 'rolled-back',
        })
        expect(await read()).toEqual(spent(3))
      })

      test('a repeated message is applied once, and a refused one after its redrive', async () => {
        const { pay, read } = await openAccount('message')
        const to = remoteBranch<Payment>(python)
        const half = transactionalMessage(node, 'fees', { to, checkBack: () => 'commit' })
        const fees = outbox(node, 'fees', { to })
        await node.start()
        await mariadb(pool).transaction(async (tx) => {
          for (const _ of [1, 2]) await fees.send(tx, to, pay(1), { id: 'a', key: 'k' })
          await fees.send(tx, to, pay(500), { id: 'b', key: 'k' })
        })
        for (const _ of [1, 2]) await half.send(pay(1), () => {}, { id: 'a' })
        await expect
          .poll(async () => (await fees.deadLetters()[Symbol.asyncIterator]().next()).value)
          .toMatchObject({ id: 'b' })
        await pool.query("UPDATE account SET free = free + 500 WHERE name = 'message'")
        await fees.redrive('all')
        await expect.poll(read).toEqual({ free: 98, held: 0, spent: 502 })
      })

      test('nested TCC: Node adds a branch in Python, which adds another', async () => {
        const { pay, read } = await openAccount('nested')
        const forward = branch(node, 'forward', {
          database: mariadb(pool),
          timeoutMs,
          try: async (payment: Payment, { join }) =>
            void (await join(remoteBranch(python), payment)),
          confirm() {},
          cancel() {},
        })
        const forwardUrl = await listen(forward.handle)
        const url: string = await listen((request, response): unknown =>
          order.handle(request, response),
        )
        const joins = { url, allow: [python] }
        const order = tcc<Payment[]>(node, 'nested', { ...patient, joins }).each(
          'pay',
          eachPayment(forwardUrl),
        )
        const withFee = (cents: number, feeCents: number) => [
          { ...pay(cents), fee: { ...pay(feeCents), url: python } },
        ]
        expect(await order.run(withFee(10, 1), { id: 'o1' })).toMatchObject({ status: 'committed' })
        expect(await order.run(withFee(500, 1), { id: 'o2' })).toMatchObject({
          status: 'rolled-back',
        })
        expect(await order.run(withFee(10, 500), { id: 'o3' })).toMatchObject({
          status: 'rolled-back',
        })
        expect(await read()).toEqual(spent(11))
      })

      test.each(['tcc', 'saga', 'msg'] as const)(
        'checkBranch passes %s only with the barrier',
        async (protocol) => {
          const { pay, read } = await openAccount(`check-${protocol}`)
          const check = (url: string) =>
            checkBranch({ remote: remoteBranch(url), protocol, input: pay(1), read, timeoutMs })
          expect(await check(python)).toEqual({ violations: [], skipped: [] })
          expect((await check(`${python}/without-barrier`)).violations[0]?.kind).toBe('repeat')
        },
      )

      test.each(['tcc', 'saga', 'msg', 'xa'] as const)(
        "checkBranch also passes Holdfast's %s branch",
        async (protocol) => {
          const { pay, read } = await openAccount(`own-${protocol}`)
          const move =
            (from: string, to: string) =>
            async ({ name }: Payment, { tx }: { tx: mysql.PoolConnection }) => {
              await tx.query(
                `UPDATE account SET ${from} = ${from} - 1, ${to} = ${to} + 1 WHERE name = ?`,
                [name],
              )
            }
          const run = move('free', 'spent')
          const handlers = {
            tcc: {
              try: move('free', 'held'),
              confirm: move('held', 'spent'),
              cancel: move('held', 'free'),
            },
            saga: { run, compensate: move('spent', 'free') },
            msg: { run },
            xa: { prepare: run },
          }
          const { handle } = branch(node, protocol, {
            database: mariadb(pool),
            ...handlers[protocol],
          })
          const remote = remoteBranch(await listen(handle))
          expect(await checkBranch({ remote, protocol, input: pay(1), read, timeoutMs })).toEqual({
            violations: [],
            skipped: [],
          })
          expect(await read()).toEqual(spent(5))
        },
      )
    },
  )
})
