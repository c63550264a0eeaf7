/**
 * Fencing in etcd itself: a condition that holds while a lease does, for transactions of your own.
 */
import { InvalidArgumentError, LeaseLostError } from '../../core/errors/errors.ts'
import { requireBigint, requireText } from '../../core/options/arguments.ts'
import type { EtcdClient } from './client.ts'
import { keyPrefix } from './names.ts'
import { type Condition, keysBelow } from './protocol/transaction.ts'

/**
 * Returns a condition for your own etcd transactions that is true while the lease is held. It costs one request, in
 * which etcd scans the leases of the namespace.
 * @param token The fencing token of a lease in this etcd. A lock in `existing` is outside the namespace, and is not found.
 * @throws {LeaseLostError} The lease is no longer held.
 */
export async function fenceCondition(
  client: EtcdClient,
  namespace: string,
  token: bigint,
): Promise<Condition> {
  if (typeof client?.transact !== 'function') {
    throw new InvalidArgumentError(
      'client is not an etcd client; expected what etcdClient() returns',
    )
  }
  requireText('namespace', namespace, 100)
  requireBigint('token', token, 1n)
  const { answers } = await client.get({ key: keyPrefix(namespace, 'base') })
  const created = token - BigInt(answers[0]?.found[0]?.value ?? 0)
  const leases = keysBelow(keyPrefix(namespace, 'leases/'))
  const result = await client.transact({ compare: [], success: [{ get: leases, created }] })
  const key = result.answers[0]?.found[0]?.key
  if (key !== undefined && created > 0n) {
    return { keys: { key }, of: 'create', is: 'equal', to: created }
  }
  throw new LeaseLostError(`no lease is held under token ${token}`, { details: { token } })
}
