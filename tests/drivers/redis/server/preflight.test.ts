/** What Redis servers tell of themselves, and what is said to each. The live ones are in `tests/drivers`. */
import { describe, expect, test } from 'vitest'
import { toRedisError } from '../../../../src/drivers/redis/server/errors.ts'
import {
  findServerError,
  parseInfo,
  serverFindings,
} from '../../../../src/drivers/redis/server/preflight.ts'

const info = (version: string, more = '') =>
  parseInfo(`# Server\r\nredis_version:${version}\r\n# Replication\r\nrole:master\r\n${more}`)

describe('a server', () => {
  test('of the oldest version that works, and of the one before it', () => {
    expect(findServerError(info('6.2.0'))).toBeUndefined()
    expect(findServerError(info('10.0.1'))).toBeUndefined()
    expect(findServerError(info('6.0.16'))).toMatchObject({
      code: 'configuration',
      outcome: 'invalid',
      message: 'this Redis is version 6.0.16; expected 6.2 or newer: upgrade it',
    })
  })

  test('that may delete keys, but never has to', () => {
    const memory = (bytes: number) =>
      info('7.0.0', `maxmemory:${bytes}\r\nmaxmemory_policy:allkeys-lru\r\n`)
    expect(findServerError(memory(0))).toBeUndefined()
    expect(findServerError(memory(1))).toMatchObject({ code: 'configuration' })
  })

  const problems = (facts, use = {}) =>
    serverFindings(facts, use)
      .filter(({ severity }) => severity !== 'ok')
      .map(({ severity, setting, found }) => `${severity}: ${setting} is ${found}`)

  test('that withholds its settings is accepted, and each unchecked one is named', () => {
    expect(findServerError(parseInfo(''))).toBeUndefined()
    expect(problems(parseInfo(''))).toEqual([
      'warning: version, role, maxmemory-policy, appendonly, appendfsync is unknown',
    ])
  })

  test('that can lose acknowledged writes is reported, unless it only holds caches', () => {
    const server = (more: string) => info('7.0.0', `maxmemory_policy:noeviction\r\n${more}`)
    expect(problems(server('aof_enabled:0'))).toEqual(['error: appendonly is no'])
    expect(problems(server('aof_enabled:0\r\nconnected_slaves:1'))).toEqual([
      'warning: appendonly is no',
    ])
    expect(problems(server('aof_enabled:0'), { mayForget: true })).toEqual([])
    expect(problems(server('aof_enabled:1\r\nappendfsync:no'))).toEqual([
      'warning: appendfsync is no',
    ])
    const usual = server('aof_enabled:1\r\nappendfsync:everysec')
    expect(problems(usual)).toEqual([])
    expect(problems(usual, { isThorough: true })).toEqual(['warning: appendfsync is everysec'])
  })
})

test('up to version 6 a refused script says first where it was refused', () => {
  const message =
    "ERR Error running script (call to f_0): @user_script:1: -OOM command not allowed when used memory > 'maxmemory'."
  expect(toRedisError(new Error(message))).toMatchObject({ code: 'unavailable' })
  expect(
    toRedisError(new Error('ERR Error running script (call to f_0): @user_script:1: x')),
  ).toMatchObject({ code: 'outcome-unknown' })
})

test.each([
  [
    'not-applied',
    "READONLY You can't write against a read only replica. script: 0f, on @user_script:1.",
  ],
  [
    'not-applied',
    'UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)',
  ],
  ['not-applied', 'ERR max number of clients reached'],
  ['not-applied', 'NOREPLICAS Not enough good replicas to write.'],
  ['not-applied', 'REDIRECT 10.0.0.2:6379'],
  ['invalid', 'DENIED Redis is running in protected mode'],
  ['unknown', 'ERR ACL failure in script: no permissions to run the xadd command'],
  ['unknown', 'BUSYGROUP is not BUSY'],
  ['unknown', 'NEWERROR of a later version'],
])('the outcome is %s after %s', (outcome, message) => {
  expect(toRedisError(new Error(message)).outcome).toBe(outcome)
})
