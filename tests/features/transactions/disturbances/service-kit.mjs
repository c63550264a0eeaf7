// What the programs of this folder share: databases, a node, and the bookkeeping.
import mysql from 'mysql2/promise'
import pg from 'pg'
import { load, record, settings } from '../../jobs/disturbances/process-kit.mjs'

const { holdfast, refuse } = await load('.')
const { nodeRuntime } = await load('./runtime/nodejs')
const { postgres } = await load('./drivers/postgres')
const { participant, saga, tcc, twoPhaseCommit } = await load('./transactions')

/** @param checkpoint is awaited with `undecided` after a branch is prepared, and with `decided` before it is committed. */
export function openEast(checkpoint) {
  class Client extends pg.Client {
    query(...args) {
      const text = args[0].text ?? args[0]
      if (/commit prepared/i.test(text))
        return checkpoint('decided', text).then(() => super.query(...args))
      if (!/prepare transaction/i.test(text)) return super.query(...args)
      return super.query(...args).then((result) => checkpoint('undecided', text).then(() => result))
    }
  }
  const options = { connectionString: settings.east, max: 20, ...(checkpoint && { Client }) }
  return postgres(new pg.Pool(options).on('error', () => {}))
}

export async function openWest() {
  const { westEngine, west } = settings
  const driver = (await load(`./drivers/${westEngine}`))[westEngine]
  return driver(mysql.createPool({ uri: west, connectionLimit: 20 }))
}

const backoffStreams = ['commit-backoff', 'half-message-pause', 'outbox-pause']
const events = []
let isBackoffShort = false
let scans = 0

export const sharedCommands = {
  /** Parking takes eight minutes, and no option changes that. A jitter below its range divides each delay by 400. */
  shortenBackoff(isShort) {
    isBackoffShort = isShort
  },
  /** Each recovery scan of `2pc` counts once for each database. */
  scans: () => scans,
  hasReported: (pattern) => events.some((line) => pattern.test(line)),
}

export function createNode(database) {
  const runtime = nodeRuntime()
  const fraction = (stream) =>
    isBackoffShort && backoffStreams.includes(stream) ? -0.995 : runtime.random.fraction(stream)
  function event(name, fields) {
    events.push(`${name} ${JSON.stringify(fields)}`)
    process.stdout.write(`${new Date().toISOString()} ${events.at(-1)}\n`)
  }
  function measure(metric, _, labels) {
    if (metric === 'inDoubtAgeMs' && labels.name === '2pc') scans += 1
  }
  return holdfast({
    namespace: 'bank',
    otherwise: postgres(settings.url),
    database,
    runtime: { ...runtime, random: { ...runtime.random, fraction } },
    observe: [{ event, measure }],
  })
}

/** What each operation adds to `balance` and `held`, for each cent. */
const factors = { try: [0, 1], confirm: [1, -1], cancel: [0, -1], apply: [1, 0], undo: [-1, 0] }

/** Not idempotent, and it refuses only after writing, so the checker sees every repeat and every missed rollback. */
export async function post(tx, operation, legs) {
  for (const { id, name, account, cents, isRefused } of legs) {
    const [balance, held] = factors[operation].map((factor) => factor * cents)
    await tx.query(
      `update account set balance = balance + ${balance}, held = held + ${held} where id = '${account}'`,
    )
    await tx.query(
      `insert into entry (id, leg, operation) values ('${id}', '${name}', '${operation}')`,
    )
    if (isRefused) throw refuse('the account is closed')
  }
}

/** The transfers in the API of 0.4, which has no remote branches. */
export function defineWithLocalSteps(node, databases, options, checkpoint) {
  const defined = {
    saga: saga(node, 'saga', options),
    tcc: tcc(node, 'tcc', options),
    '2pc': twoPhaseCommit(node, '2pc', { ...options, timeoutMs: 600_000 }),
  }

  for (const [step, database] of Object.entries(databases)) {
    const marker = participant(node, step, { database })
    const legsOf = ({ debit, fee, credits }) => (step === 'east' ? [debit] : [fee, ...credits])
    const handler =
      (method, operation) =>
      async (transfer, { id }) => {
        record({ type: 'started', id: transfer.id, step: id })
        if (method !== 'apply' && step === 'east') await checkpoint('decided', transfer.id)
        await database.transaction((tx) =>
          marker[method](tx, id, () => post(tx, operation, legsOf(transfer))),
        )
        if (method === 'apply' && step === 'west') await checkpoint('undecided', transfer.id)
      }
    const timeoutMs = 600_000
    defined.saga.step(step, {
      run: handler('apply', 'apply'),
      compensate: handler('undo', 'undo'),
      retry: { parkAfter: 2 },
      timeoutMs,
    })
    defined.tcc.step(step, {
      try: handler('apply', 'try'),
      confirm: handler('confirm', 'confirm'),
      cancel: handler('undo', 'cancel'),
      timeoutMs,
    })
    defined['2pc'].step(step, {
      database,
      run: (transfer, { tx }) => post(tx, 'apply', legsOf(transfer)),
    })
  }
  return defined
}
