/**
 * Checks whether a server can uphold the stores' guarantees. A setting that cannot work is refused with an error that names
 * it, before a lock or a message is lost. Other problems become findings, for startup warnings and `holdfast doctor`.
 */

import {
  ConfigurationError,
  type HoldfastError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { isOlderThan, tooOldError } from '../../shared/connection/versions.ts'
import type { RedisConnection } from '../client.ts'
import { isCommandDisabled } from './errors.ts'

/** Server properties by their names in `INFO`. One that the user may not read is absent. */
export type ServerFacts = ReadonlyMap<string, string>

/** What the node keeps on the server. */
export interface ServerUse {
  /** The node stores only caches. */
  readonly mayEvict: boolean
  /** The node stores nothing that must survive a restart. */
  readonly mayForget: boolean
  /** Whether to report common trade-offs too, which would be noise at every startup. */
  readonly isThorough: boolean
}

/** The oldest version that runs the scripts. Valkey reports the Redis version that it is compatible with. */
const versionMin = '6.2'

export function parseInfo(info: string): Map<string, string> {
  return new Map(info.split(/\r?\n/).map((line) => line.split(/:(.*)/) as [string, string]))
}

/** Managed services and ACLs may disable `INFO` or `CONFIG`, so each property is read from whichever command works. */
export async function readFacts(server: RedisConnection): Promise<ServerFacts> {
  const tryCommand = (...args: string[]): Promise<unknown> =>
    server.command(...args).catch((error: unknown) => {
      if (!isCommandDisabled(error)) throw error
    })
  const setting = async (name: string): Promise<string | undefined> =>
    ((await tryCommand('CONFIG', 'GET', name)) as readonly string[] | undefined)?.[1]
  const [info, appendfsync] = await Promise.all([tryCommand('INFO'), setting('appendfsync')])
  const facts = parseInfo(String(info ?? ''))
  const add = (name: string, value: unknown): void => {
    if (value !== undefined && !facts.has(name)) facts.set(name, String(value))
  }
  add('appendfsync', appendfsync)
  if (info !== undefined) return facts
  const [hello, maxmemory, policy, appendonly] = await Promise.all([
    tryCommand('HELLO'),
    ...['maxmemory', 'maxmemory-policy', 'appendonly'].map(setting),
  ])
  const helloFields: readonly unknown[] = Array.isArray(hello) ? hello : []
  const helloField = (name: string) =>
    helloFields.includes(name) ? helloFields[helloFields.indexOf(name) + 1] : undefined
  add('redis_version', helloField('version'))
  add('role', helloField('role') === 'replica' ? 'slave' : helloField('role'))
  add('cluster_enabled', helloField('mode') === 'cluster' ? 1 : undefined)
  add('maxmemory', maxmemory)
  add('maxmemory_policy', policy)
  add('aof_enabled', appendonly && Number(appendonly === 'yes'))
  return facts
}

const isTooOld = (facts: ServerFacts): boolean =>
  isOlderThan(facts.get('redis_version') ?? '', versionMin)

const evictsKeys = (facts: ServerFacts): boolean =>
  Number(facts.get('maxmemory')) > 0 &&
  (facts.get('maxmemory_policy') ?? 'noeviction') !== 'noeviction'

/** Returns the error with which the driver refuses this server, if any. */
export function findServerError(facts: ServerFacts, mayEvict = false): HoldfastError | undefined {
  if (isTooOld(facts)) {
    const found = `is version ${facts.get('redis_version')}`
    return tooOldError({ subject: 'this Redis', found, versionMin })
  }
  if (facts.get('role') === 'slave') {
    // In a failover the same address may lead to a primary in a moment.
    if (facts.get('master_link_status') !== 'up' || facts.get('cluster_enabled') === '1') {
      return new UnavailableError(
        'this Redis is a replica, which takes no writes; unless a failover is under way, name its primary',
      )
    }
    return new ConfigurationError(
      `this Redis is a replica, which takes no writes: name its primary, ${facts.get('master_host')}:${facts.get('master_port')}, ` +
        'or give redis() a client that asks the Sentinels',
    )
  }
  if (mayEvict || !evictsKeys(facts)) return undefined
  return new ConfigurationError(
    `this Redis deletes keys when its memory is full (\`maxmemory-policy ${facts.get('maxmemory_policy')}\`): locks and messages would vanish ` +
      'without an error. Set `maxmemory-policy noeviction`, and keep caches on another server',
  )
}

type Problem = readonly [severity: 'warning' | 'error', breaks: string, change: string]

function finding(setting: string, found: string, problem?: Problem | false): ServerFinding {
  if (!problem) return { setting, found, severity: 'ok' }
  const [severity, breaks, change] = problem
  return { setting, found, severity, breaks, change }
}

export function serverFindings(facts: ServerFacts, use: ServerUse): readonly ServerFinding[] {
  const findings: ServerFinding[] = []
  const unchecked: string[] = []
  function check(setting: string, fact: string, evaluate: (found: string) => ServerFinding): void {
    const found = facts.get(fact)
    if (found === undefined) unchecked.push(setting)
    else findings.push(evaluate(found))
  }
  check('version', 'redis_version', (found) => {
    const valkey = facts.get('valkey_version')
    const upgrade = `upgrade to ${versionMin} or newer`
    const problem: Problem = ['error', 'the driver refuses the server', upgrade]
    return finding('version', valkey ? `Valkey ${valkey}` : found, isTooOld(facts) && problem)
  })
  check('role', 'role', (found) =>
    found === 'slave'
      ? finding('role', 'replica', ['error', 'it takes no writes', 'name the primary'])
      : finding('role', 'primary'),
  )
  if (!use.mayEvict) {
    check('maxmemory-policy', 'maxmemory_policy', (found) => {
      const problem: Problem = [
        'error',
        'locks and messages vanish when memory is full, so the driver refuses the server for all but caches',
        'set maxmemory-policy noeviction',
      ]
      return finding('maxmemory-policy', found, evictsKeys(facts) && problem)
    })
  }
  if (!use.mayForget) {
    check('appendonly', 'aof_enabled', (found) => appendOnlyFinding(found === '1', facts))
    if (facts.get('aof_enabled') !== '0') {
      check('appendfsync', 'appendfsync', (found) => syncFinding(found, use))
    }
  }
  if (use.isThorough) findings.push(...capacityFindings(facts))
  if (unchecked.length === 0) return findings
  const unknown = finding(unchecked.join(', '), 'unknown', [
    'warning',
    'INFO or CONFIG GET is denied or renamed, so a value that loses data would go unnoticed',
    'allow +info and +config|get, or check by hand for maxmemory-policy noeviction, appendonly yes and appendfsync always or everysec',
  ])
  return [...findings, unknown]
}

function appendOnlyFinding(isOn: boolean, facts: ServerFacts): ServerFinding {
  if (isOn) return finding('appendonly', 'yes')
  const hasReplica = Number(facts.get('connected_slaves')) > 0
  const loses = 'loses all messages, records and locks since the last snapshot'
  return finding('appendonly', 'no', [
    hasReplica ? 'warning' : 'error',
    hasReplica ? `a restart without a failover ${loses}` : `a crash of the server ${loses}`,
    'set appendonly yes',
  ])
}

function syncFinding(found: string, { isThorough }: ServerUse): ServerFinding {
  if (found === 'no') {
    const breaks = 'a power cut loses the acknowledged writes of about the last 30 seconds'
    return finding('appendfsync', found, ['warning', breaks, 'set appendfsync always or everysec'])
  }
  const problem: Problem = [
    'warning',
    'a power cut or a crash can lose the acknowledged writes of the last two seconds',
    'set appendfsync always if that is too much',
  ]
  return finding('appendfsync', found, found === 'everysec' && isThorough && problem)
}

function capacityFindings(facts: ServerFacts): readonly ServerFinding[] {
  const findings: ServerFinding[] = []
  const share = Number(facts.get('used_memory')) / Number(facts.get('maxmemory'))
  if (Number.isFinite(share)) {
    const problem: Problem = [
      share >= 1 ? 'error' : 'warning',
      'at maxmemory, new messages and records are refused',
      'raise maxmemory, or work off the backlog and set lengthMax on queues and topics',
    ]
    const found = `${Math.round(100 * share)}% of maxmemory`
    findings.push(finding('used_memory', found, share >= 0.9 && problem))
  }
  const replicas = facts.get('connected_slaves')
  if (replicas !== undefined && facts.get('cluster_enabled') === '1') {
    const problem: Problem = [
      'warning',
      'if this primary fails, nothing takes over its slots',
      'add a replica',
    ]
    findings.push(finding('the number of replicas', replicas, replicas === '0' && problem))
  }
  return findings
}
