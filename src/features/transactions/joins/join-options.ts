/**
 * The option `joins`: where callees register branches, and which addresses they may register.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireObject } from '../../../core/options/arguments.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { type BranchUrls, type RemoteBranchOptions, remoteBranch } from '../remote/remote-branch.ts'
import { parseHttpUrl } from '../remote/wire.ts'

export interface JoinOptions {
  /** Lets the callees of remote steps add branches to the transaction. */
  readonly joins?: {
    /** Where callees reach the transaction's `fetch` or `handle`, on any replica. Mount it for all paths below this URL. */
    readonly url: string | URL
    /** The URLs that a callee may register, and that this process calls. Each entry matches its origin, and its path by whole segments. */
    readonly allow: readonly (string | URL)[]
    /** Sent with the decision to registered branches, and never stored. */
    readonly headers?: RemoteBranchOptions['headers']
    /**
     * As in `remoteBranch`, for the replies of registered branches.
     * @defaultValue true
     */
    readonly inspectBody?: boolean
  }
}

export interface Joins {
  /** Ends with a slash. */
  readonly url: string
  allows(url: URL): boolean
  remoteOf(urls: BranchUrls): RemoteBranch
}

const names = optionNames<JoinOptions['joins'] & object>({
  url: true,
  allow: true,
  headers: true,
  inspectBody: true,
})
/** Some servers and proxies resolve these to a path outside the prefix. */
const ambiguousPath = /;|%(?:2[5ef]|3b|5c|[01].)/i

export const withJoins = ({ known, aliases }: OptionNames): OptionNames => ({
  known: new Set(known).add('joins'),
  aliases,
})

/** @throws {InvalidArgumentError} */
export function parseJoins(
  node: HoldfastNode,
  label: string,
  { joins }: JoinOptions,
): Joins | undefined {
  if (joins === undefined) return undefined
  requireObject(`joins of ${label}`, joins)
  checkOptionNames(node, `joins of ${label}`, joins, names)
  const { allow, headers, inspectBody } = joins
  const url = toPrefix(`joins.url of ${label}`, joins.url)
  if (!Array.isArray(allow) || allow.length === 0) {
    throw new InvalidArgumentError(
      `joins.allow of ${label} lists nothing; expected the URLs that callees may register, such as ["http://stock/branches"]`,
    )
  }
  const prefixes = allow.map((entry) => toPrefix(`an entry of joins.allow of ${label}`, entry))
  remoteBranch(url, { headers, inspectBody }) // validates them
  return {
    url,
    allows: ({ origin, pathname, username, password }) =>
      username + password === '' &&
      !ambiguousPath.test(pathname) &&
      prefixes.some((prefix) => `${origin}${pathname}/`.startsWith(prefix)),
    remoteOf: (urls) => remoteBranch(urls, { headers, inspectBody }),
  }
}

function toPrefix(subject: string, value: unknown): string {
  const { href, origin, pathname } = parseHttpUrl(subject, value)
  if (href === origin + pathname && !href.includes('*')) return href.replace(/\/?$/, '/')
  throw new InvalidArgumentError(
    `${subject} has credentials, a query or a wildcard; expected only an origin and a path`,
  )
}
