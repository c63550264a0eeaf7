/**
 * The syntax of Kubernetes names and labels, and valid substitutes for texts that do not have it. A substitute ends in a
 * hash of the text, so different texts stay different. Users label nodes with substitutes, so they must never change.
 */
import { textHash } from '../../../services/hashing/half-sip-hash.ts'

const labelValue = /^[A-Za-z\d]([\w.-]{0,61}[A-Za-z\d])?$/
const subdomain = /^(?=.{1,253}$)[a-z\d]+((-+|\.)[a-z\d]+)*$/

export const isLabelValue = (text: string): boolean => labelValue.test(text)

export function isLabelKey(text: string): boolean {
  const slash = text.indexOf('/')
  return isLabelValue(text.slice(slash + 1)) && (slash < 0 || subdomain.test(text.slice(0, slash)))
}

/** Eight hexadecimal digits. */
export const hashSuffix = (text: string): string =>
  (textHash()(text).low >>> 0).toString(16).padStart(8, '0')

/** `Tesla T4` becomes `tesla-t4-` and a hash, which is valid as a name, a label key and a label value. */
function toSubstitute(text: string): string {
  const words = text.toLowerCase().match(/[a-z\d]+/g) ?? []
  const stem = words.join('-').slice(0, 54).replace(/-$/, '')
  return stem === '' ? hashSuffix(text) : `${stem}-${hashSuffix(text)}`
}

export const toLabelKey = (text: string): string => (isLabelKey(text) ? text : toSubstitute(text))
export const toLabelValue = (text: string): string =>
  isLabelValue(text) ? text : toSubstitute(text)
export const toObjectName = (text: string): string =>
  subdomain.test(text) ? text : toSubstitute(text)

/** Unlike other objects, a Service must begin with a letter. */
export const toServiceName = (workload: string): string =>
  /^\d/.test(workload) ? `service-${workload}` : workload

export const toSeriesName = (text: string): string =>
  /^[a-z_:][\w:]*$/i.test(text) ? text : `load_${toSubstitute(text).replaceAll('-', '_')}`

/** The name of an external metric is a segment of a URL's path. */
export const toMetricName = (text: string): string =>
  /[/%]|^\.\.?$/.test(text) ? toSubstitute(text).replaceAll('-', '_') : text
