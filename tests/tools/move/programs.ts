/**
 * The programs of `tests/golden` store one of each kind of thing, and exit with work in flight. Here their reader runs on another
 * engine, after a move.
 */
import type { ExpectStatic } from 'vitest'
import { loadDump } from '../../golden/dumps.mjs'
import { expectedOf } from '../../golden/expected.mjs'
import { kindsOf } from '../../golden/program/kinds.mjs'
import { project, runProgram } from '../../golden/stores.mjs'
import { addressIn, command, move, type TestStore, transferOf, wordsOf } from './stores.ts'

const movedPorts = ['jobs', 'queues', 'logs', 'records', 'leases', 'registry']

/** The kinds that both engines support. Webhooks need a fixed port, which tests that run at once cannot share. */
async function movableKinds(...stores: TestStore[]): Promise<string[]> {
  const drivers = await Promise.all(stores.map(async (store) => (await addressIn(store)).driver))
  const isMoved = (port) => movedPorts.includes(port) && drivers.every(({ offers }) => offers[port])
  return Object.entries(await kindsOf())
    .filter(([name, { needs }]) => needs.every(isMoved) && !name.includes('webhooks'))
    .filter(([, { isLeftByMove }]) => !isLeftByMove)
    .filter(([, { not }]) => !stores.some(({ engine }) => not?.includes(engine)))
    .map(([name]) => name)
}

/**
 * @param release whose dump is the source. Default: today's build writes it.
 * @param via stores that the namespace `shop` passes through. One may come several times.
 */
export async function expectProgramsGoOn(
  expect: ExpectStatic,
  from: TestStore,
  to: TestStore,
  { release, via = [] }: { readonly release?: string; readonly via?: readonly TestStore[] } = {},
): Promise<void> {
  const only = await movableKinds(from, to, ...via)
  const optionsOf = ({ schema }: TestStore) => (schema ? { options: { schema } } : {})
  const written = release
    ? await loadDump(release, from)
    : { facts: await runProgram(project, 'write', from, { only, ...optionsOf(from) }) }
  const facts = Object.fromEntries(
    Object.entries(written.facts).filter(([name]) => only.includes(name)),
  )

  const route = [from, ...via]
  for (const [at, next] of via.entries()) {
    await move(route[at], next, { replace: true })
  }
  const last = via.at(-1) ?? from
  const first = await command(wordsOf(last, to))
  // A dump of a SQL server has unsent messages in the user's database, so the move asks to leave that behind.
  const ports = release && /has unsent .* add --ports (\S+)/.exec(first.stderr)?.[1]
  const { code, stdout, stderr } = ports
    ? await command([...wordsOf(last, to), '--ports', ports])
    : first
  expect(code, stderr).toBe(0)
  expect(stdout).toContain('Both sides are equal')
  const transfer = await transferOf(from)
  const namespaces = await transfer.namespaces().finally(transfer.close)
  for (const namespace of namespaces.filter((one) => one !== 'shop')) {
    await move(from, to, { namespace, ports: ports?.split(',') }).catch((error) =>
      expect(error.message).toContain('has no jobs'),
    )
  }

  const read = await runProgram(project, 'read', to, { ...written, facts, ...optionsOf(to) })
  expect(read).toEqual(expectedOf(facts))
}
