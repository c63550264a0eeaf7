/**
 * Resolves `--from`, `--to` or `--store` to a store. Errors quote the value only if it cannot contain a password.
 */
import { existsSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { StoreAddress } from '../../move/store.ts'
import { schemeOf, serverDriver } from '../store/drivers.ts'
import { storeForms } from '../store/store-options.ts'

export async function resolveAddress(
  option: 'from' | 'to' | 'store',
  input: string,
  schema: string | undefined,
): Promise<StoreAddress> {
  const store = input.trim()
  if (schema !== undefined && !schemeOf(store)?.startsWith('postgres')) {
    throw new InvalidArgumentError(
      `--${option}-schema was given, and --${option} is not on Postgres`,
    )
  }
  // The driver refuses a URL in which the login could be taken for the host or the path.
  const driver = await serverDriver(store, { schema })
  if (driver !== undefined) return { driver, place: describeUrl(store, schema) }

  const path = store.replace(/^(sqlite|file):(\/\/)?/, '')
  const looksLikeFile = path !== store || /\.(db|sqlite3?)$/.test(path)
  if (
    !existsSync(path) &&
    (!looksLikeFile || /:\/|:.*@|password=/i.test(path.replace(/^[a-z]:/i, '')))
  ) {
    throw new InvalidArgumentError(
      `--${option} is neither a known URL nor a file; expected ${storeForms}, whose name ends in .db or follows "sqlite:"`,
    )
  }
  const requiredPath = resolve(option === 'to' ? dirname(path) : path)
  if (!existsSync(requiredPath)) {
    throw new InvalidArgumentError(
      `the ${option === 'to' ? 'folder' : 'file'} ${requiredPath} of --${option} does not exist`,
    )
  }
  const { sqlite } = await import('../../../drivers/sqlite/driver.ts')
  return { driver: sqlite(resolve(path)), place: resolve(path) }
}

/** Omits the credentials and the query parameters, which can also contain a password. */
function describeUrl(url: string, schema: string | undefined): string {
  const [, scheme, authority = '', path, query] =
    /^(\w+):\/\/([^/?]*)([^?]*)\??(.*)$/s.exec(url) ?? []
  const keyPrefix = new URLSearchParams(query).get('keyPrefix')
  const scope = schema === undefined ? keyPrefix && `key prefix ${keyPrefix}` : `schema ${schema}`
  const hosts = authority.slice(authority.lastIndexOf('@') + 1)
  // A list of hosts may repeat the scheme and the login.
  return `${scheme}://${hosts}${path?.includes('@') ? '' : path}${scope ? `, ${scope}` : ''}`
}
