/**
 * What a failed request to S3 means: its cause in words, and whether a write can have been applied.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  type HoldfastError,
  InvalidArgumentError,
  LimitExceededError,
  StoreBusyError,
  UnavailableError,
} from '../../core/errors/errors.ts'

export interface S3Request {
  /** As a policy names it, without `s3:`. */
  readonly action: 'GetObject' | 'PutObject' | 'DeleteObject' | 'ListBucket'
  readonly bucket: string
  /** For a listing, this is the prefix. */
  readonly key: string
}

export const statusOf = (error: unknown): number => Object(error).$metadata?.httpStatusCode ?? 0

/** Also the answer for a missing key, if the caller may not list the bucket. */
export const isAccessDenied = (error: unknown): boolean =>
  statusOf(error) === 403 && Object(error).name === 'AccessDenied'

export const isAbsent = (error: unknown): boolean =>
  Object(error).name === 'NoSuchKey' ||
  (statusOf(error) === 404 && Object(error).name !== 'NoSuchBucket')

/** The SDK takes the store's time from such an answer, but does not always repeat the request. */
export const isClockSkew = (error: unknown): boolean =>
  Object(error).name === 'RequestTimeTooSkewed'

/** The answer to the TLS handshake was plain text. */
const notTls = /^write EPROTO.*(wrong version number|packet length too long)/

const notSent =
  /ECONNREFUSED|ENOTFOUND|EAI_AGAIN|^connect E|CERT|UNABLE_TO_VERIFY|did not establish a connection|^CredentialsProviderError|^Region is missing/

/** Whether this one attempt has certainly changed nothing. */
export function isNotApplied(error: unknown): boolean {
  const status = statusOf(error)
  if (status > 0) return (status >= 300 && status < 500) || [501, 503, 507].includes(status)
  const { code, name } = Object(error)
  return [code, name, errorMessage(error)].some(
    (text) => typeof text === 'string' && (notSent.test(text) || notTls.test(text)),
  )
}

export function describeFailure({ action, bucket, key }: S3Request, cause: unknown): string {
  const status = statusOf(cause)
  const { name, code } = Object(cause)
  const prefix = status >= 300 ? `${status} ${name}: ` : ''
  return `S3, bucket "${bucket}": ${action} "${key}" failed: ${prefix}${errorMessage(cause).trim() || code}`
}

/** The error for a request that has changed nothing. */
export function notAppliedError(request: S3Request, cause: unknown): HoldfastError {
  const status = statusOf(cause)
  const name = `${Object(cause).name}`
  const message = describeFailure(request, cause)
  const options = { cause }
  const configuration = (advice: string) => new ConfigurationError(`${message}; ${advice}`, options)
  // Stores differ in the status for a quota: MinIO answers 400, and Ceph 403.
  if (status === 413 || status === 507 || /Quota|StorageFull|TooLarge/.test(name))
    return new LimitExceededError(message, options)
  if (status === 429 || /SlowDown|Throttl/.test(name))
    return new UnavailableError(`${message}; the store is throttling requests`, options)
  if (status === 409) return new StoreBusyError(message, options)
  if (notTls.test(errorMessage(cause)))
    return new UnavailableError(`${message}; if the store has no TLS, use http://`, options)
  if (isClockSkew(cause)) return configuration('synchronize the clock of this machine')
  if (isAccessDenied(cause)) return configuration(`expected the permission s3:${request.action}`)
  if (
    status === 301 ||
    /HeaderMalformed|IllegalLocation/.test(name) ||
    message.endsWith('Region is missing')
  )
    return configuration('expected the region of the bucket, as in s3://bucket?region=eu-west-1')
  if (status === 501) return configuration('expected a store that supports conditional writes')
  if ([401, 403, 405].includes(status) || /NoSuchBucket|Token$|^KMS/.test(name))
    return new ConfigurationError(message, options)
  const isDamagedInTransit = status === 408 || /RequestTimeout|IncompleteBody|BadDigest/.test(name)
  return status >= 400 && status < 500 && !isDamagedInTransit
    ? new InvalidArgumentError(message, options)
    : new UnavailableError(message, options)
}

/** The SDK's error holds the request with its session token, and the fields in which S3 quotes a token that it refuses. */
export function removeSecrets(error: unknown): void {
  Reflect.deleteProperty(Object(Object(error).$response), 'body')
  for (const holder of [Object(error), Object(Object(error).Error)])
    for (const field of Object.keys(holder))
      if (/^(Token-|CanonicalRequest)/.test(field)) Reflect.deleteProperty(holder, field)
}
