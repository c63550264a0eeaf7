/**
 * A revocable connection. Work can outlive its transaction, as the rest of a `Promise.all` does after an error. Its
 * late statements would commit by themselves, or inside the next transaction of that connection.
 */
import { ClosedError } from '../../../errors.ts'

export function revocable<Tx extends object>(connection: Tx): { readonly tx: Tx; revoke(): void } {
  let isRevoked = false
  const tx = new Proxy(connection, {
    get(target, key) {
      const member: unknown = Reflect.get(target, key)
      if (typeof member !== 'function' || key === 'constructor') return member
      return (...values: unknown[]): unknown => {
        if (isRevoked) throw new ClosedError('the transaction has ended')
        return Reflect.apply(member, target, values)
      }
    },
  })
  return {
    tx,
    revoke() {
      isRevoked = true
    },
  }
}
