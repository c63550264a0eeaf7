/**
 * The console's token. If the user sets none, one is generated for addresses other than loopback.
 */
import { randomBytes } from 'node:crypto'
import { networkInterfaces } from 'node:os'
import { isLoopback } from '../../console/server/access.ts'

export type ConsoleToken =
  | { readonly made: false; readonly value: string | undefined }
  | { readonly made: true; readonly value: string }

/** The token comes from the environment, because any local user can read a process's arguments. */
export function resolveToken(host: string, configured: string | undefined): ConsoleToken {
  if (configured !== undefined && configured !== '') return { made: false, value: configured }
  if (isLoopback(host)) return { made: false, value: undefined }
  return { made: true, value: randomBytes(24).toString('base64url') }
}

/** Browsers do not send the fragment, so the token appears in no access log. */
export function consoleUrl(address: string, token: string): string {
  const wildcard = /^(0\.0\.0\.0|\[::\]):/.exec(address)
  const reachable =
    wildcard === null ? address : address.replace(wildcard[0], `${findExternalAddress()}:`)
  return `http://${reachable}/#token=${token}`
}

function findExternalAddress(): string {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? [])
  return all.find(({ family, internal }) => family === 'IPv4' && !internal)?.address ?? '127.0.0.1'
}
