// One process of the bank: a coordinator, or the participant `east` or `west`.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { load, serve, settings } from '../../jobs/disturbances/process-kit.mjs'
import {
  createNode,
  defineWithLocalSteps,
  openEast,
  openWest,
  post,
  sharedCommands,
} from './service-kit.mjs'

const { branch, remoteBranch, saga, tcc, threePhaseCommit, twoPhaseCommit } =
  await load('./transactions')
const { role, proxy, ttlMs } = settings
const remote = (path) => remoteBranch(`${proxy}/${path}`)
const timeoutMs = 15_000

async function checkpoint(phase, body) {
  // A keep-alive connection can close at any time, and that is not a failure of the database.
  await fetch(`${proxy}/checkpoint?op=${phase}`, { method: 'POST', body }).catch(() =>
    checkpoint(phase, body),
  )
}

const database = role === 'west' ? await openWest() : openEast(role === 'coordinator' && checkpoint)
const node = createNode(database)

function defineBranches() {
  const posting =
    (operation, joinPath) =>
    async ({ legs, joined }, { tx, join }) => {
      await post(tx, operation, legs)
      if (joined && joinPath) await join(remote(joinPath), { legs: [joined] })
    }
  const define = (name, handlers) => branch(node, name, { database, ...handlers })
  return {
    tcc: define('tcc', {
      try: posting('try', 'west/tcc'),
      confirm: posting('confirm'),
      cancel: posting('cancel'),
    }),
    saga: define('saga', { run: posting('apply'), compensate: posting('undo') }),
    xa: define('xa', { prepare: posting('apply', 'west/xa') }),
    message: define('message', { run: posting('apply') }),
  }
}

/** Each version has other step names. */
function defineTransactions(version, west) {
  const options = { version, ttlMs, parkedRetryMs: 500 }
  const [debit, credit] = [`debit${version}`, `credit${version}`]
  const items = ({ credits }) => credits.map((leg) => ({ legs: [leg] }))
  const withJoin = (define, name) =>
    define(node, name, {
      ...options,
      joins: { url: `${proxy}/coordinator/${name}`, allow: [`${proxy}/west`] },
    })
      .step(debit, {
        remote: remote(`east/${name}`),
        input: (transfer) => ({ legs: [transfer.debit], joined: transfer.fee }),
        timeoutMs,
      })
      .each(credit, { remote: remote(`west/${name}`), items, timeoutMs })
  const withDatabases = (definition) =>
    definition
      .step(debit, { database, run: (transfer, { tx }) => post(tx, 'apply', [transfer.debit]) })
      .step(credit, {
        database: west,
        run: ({ fee, credits }, { tx }) => post(tx, 'apply', [fee, ...credits]),
      })
  const sagaStep = (service) => ({
    remote: remote(`${service}/saga`),
    timeoutMs,
    retry: { capMs: 500, parkAfter: 8 },
  })
  return {
    tcc: withJoin(tcc, 'tcc'),
    xa: withJoin(twoPhaseCommit, 'xa'),
    saga: saga(node, 'saga', options)
      .step(debit, { ...sagaStep('east'), input: (transfer) => ({ legs: [transfer.debit] }) })
      .each(credit, { ...sagaStep('west'), items })
      .step('fee', { ...sagaStep('west'), input: ({ fee }) => ({ legs: [fee] }), pivot: true }),
    '2pc': withDatabases(twoPhaseCommit(node, '2pc', options)),
    '3pc': withDatabases(threePhaseCommit(node, '3pc', { ...options, network: 'never-splits' })),
  }
}

async function defineMessages() {
  const { outbox, transactionalMessage } = await load('./messaging')
  const to = remote('west/message')
  const halfMessages = transactionalMessage(node, 'message', { to, timeoutMs: 3_000 })
  const sent = outbox(node, 'outbox', { to })
  const withDebit = (debit, work) =>
    database.transaction(async (tx) => {
      await work(tx)
      await post(tx, 'apply', [debit])
    })
  return {
    outbox: (id, debit, payload) => withDebit(debit, (tx) => sent.send(tx, to, payload, { id })),
    message(id, debit, payload) {
      async function work(message) {
        await withDebit(debit, (tx) => message.commit(tx))
        await checkpoint('undecided', id)
      }
      return halfMessages.send(payload, work, { id })
    },
  }
}

let defined
let senders
if (role === 'east' || role === 'west') defined = defineBranches()
else {
  const west = await openWest()
  // Version 1 is what the previous release runs in the soak.
  const options = { version: 1, ttlMs }
  defined = defineWithLocalSteps(node, { east: database, west }, options, checkpoint)
  for (let version = 2; version <= settings.version; version++)
    defined = defineTransactions(version, west)
  if (settings.version > 1) senders = await defineMessages()
}

const server = createServer((request, response) => {
  const target = defined[request.url.split(/[/?]/)[2]]
  // A request to join can reach a coordinator of version 1, which has no such route.
  if (target?.handle === undefined) return response.writeHead(404).end()
  return target.handle(request, response)
})
await once(server.listen(0, '127.0.0.1'), 'listening')

const commands = {
  ...sharedCommands,
  port: () => server.address().port,
  find: ({ protocol, id }) => defined[protocol].find(id),
  run: (transfer, until) =>
    defined[transfer.protocol].run(transfer, {
      id: transfer.id,
      ...(settings.version > 1 && { until }),
    }),
  send: ({ protocol, id, debit, fee, credits }) =>
    senders[protocol](id, debit, { legs: [fee, ...credits] }).then(
      () => 'committed',
      (error) => (error.outcome === 'not-applied' ? 'rolled-back' : 'unknown'),
    ),
}
await serve(commands, node)
