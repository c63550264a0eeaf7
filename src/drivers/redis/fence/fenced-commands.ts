/**
 * Fencing for data in Redis. One script compares the token with the largest seen so far, and then runs the user's commands.
 * The lock may be on any engine that issues fencing tokens.
 *
 * Nothing is guaranteed once Redis has lost the fence's key in a failover or an eviction.
 */

import { errorText } from '../../../core/errors/describe-error.ts'
import {
  InvalidArgumentError,
  LeaseLostError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import {
  requireBigint,
  requireList,
  requireObject,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { requireRecentClient } from '../server/client-versions.ts'
import { toRedisError } from '../server/errors.ts'

/** A connected client of ioredis or node-redis, for a server, a Sentinel group or a cluster. */
export type RedisScripting =
  | {
      readonly call: unknown
      eval(script: string, keyCount: number, ...words: string[]): Promise<unknown>
    }
  | { eval(script: string, words: { keys: string[]; arguments: string[] }): Promise<unknown> }

export interface RedisFence {
  /** Keeps the largest token, and never expires. In a cluster it needs the hash tag of the data. */
  readonly key: string
  readonly token: bigint
}

export type KeyCommand = readonly [name: string, key: string, ...values: (string | number)[]]

/**
 * KEYS: the fence, then the key of each command. ARGV: the token, then each command's name, argument count and arguments.
 * Tokens are compared as strings of equal length, because Lua numbers lose precision above 2^53.
 */
const script = `
local seen = redis.call('GET', KEYS[1])
if seen and not (#seen == 19 and string.find(seen, '^%d+$')) then
  return redis.error_reply('WRONGTYPE the key of the fence holds no token')
end
if seen and seen > ARGV[1] then return { 'refused' } end
redis.call('SET', KEYS[1], ARGV[1])
local replies, at = { 'done' }, 2
for i = 2, #KEYS do
  local last = at + 1 + ARGV[at + 1]
  local reply = redis.pcall(ARGV[at], KEYS[i], unpack(ARGV, at + 2, last))
  if type(reply) == 'table' and reply.err then return { 'failed', i - 1, reply.err } end
  replies[i], at = reply, last + 1
end
return replies`

/**
 * Runs Redis commands atomically, unless the fence has seen a larger token. Send reads through it, too, if a write
 * depends on them.
 *
 * The commands use your client. After a lost connection ioredis resends them unless `autoResendUnfulfilledCommands` is
 * off, and the replies are then those of the second run.
 * @param commands 1 to 1,000 commands, each of at most 1,000 words.
 * @returns The replies of the commands.
 * @throws {LeaseLostError} The token is stale, and no command has run.
 * @throws {OutcomeUnknownError} Redis did not answer, or a command failed. Redis does not roll back the earlier ones.
 */
export async function fencedCommands(
  client: RedisScripting,
  fence: RedisFence,
  commands: readonly KeyCommand[],
): Promise<readonly unknown[]> {
  if (typeof client?.eval !== 'function') {
    throw new InvalidArgumentError(
      `client is ${shownValue(client)}; expected a client of ioredis or node-redis`,
    )
  }
  requireRecentClient(client)
  requireObject('the fence', fence)
  const { key, token } = fence
  requireText('key of the fence', key, 512)
  requireBigint('token', token, 1n)
  requireList('commands', commands, 1_000)
  for (const command of commands) requireCommand(command, key)

  const keys = [key, ...commands.map((command) => command[1])]
  const args = commands.flatMap(([name, , ...rest]) => [name, rest.length, ...rest].map(String))
  const values = [String(token).padStart(19, '0'), ...args]
  const request =
    'call' in client
      ? client.eval(script, keys.length, ...keys, ...values)
      : withPromises(client).eval(script, { keys, arguments: values })
  const [status, ...replies] = (await request.catch((cause: unknown) => {
    if (!errorText(cause).includes('CROSSSLOT')) throw toRedisError(cause)
    const message = `the keys are in several slots; expected the hash tag of "${key}" in each`
    throw new InvalidArgumentError(message, { cause })
  })) as unknown[]
  if (String(status) === 'done') return replies
  if (String(status) === 'failed') {
    throw new OutcomeUnknownError(
      `command ${replies[0]} failed, and those before it have run: ${replies[1]}`,
    )
  }
  throw new LeaseLostError(`a newer holder has accessed "${key}", so token ${token} is refused`, {
    details: { name: key, token: String(token) },
  })
}

/** With `legacyMode`, the methods of node-redis 4 take callbacks, and those with promises are under `v4`. */
function withPromises<Client extends object>(client: Client): Client {
  const legacy = client as {
    readonly options?: { readonly legacyMode?: boolean }
    readonly v4: Client
  }
  return legacy.options?.legacyMode ? legacy.v4 : client
}

function requireCommand(command: KeyCommand, fenceKey: string): void {
  requireList('a command', command, 1_000)
  const [name, key, ...values] = command
  requireText('name of a command', name, 100)
  requireText(`key of ${name}`, key, 10_000)
  if (key === fenceKey) {
    throw new InvalidArgumentError(
      `key of ${name} is "${key}"; expected a key other than that of the fence`,
    )
  }
  for (const value of values) {
    if (typeof value === 'string' || Number.isFinite(value)) continue
    throw new InvalidArgumentError(
      `a value of ${name} is ${shownValue(value)}; expected text or a number`,
    )
  }
}
