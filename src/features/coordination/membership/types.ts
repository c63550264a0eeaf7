/**
 * The settings that `swim()` and `phiAccrual()` pass to the host of their protocol.
 */
import type { PhiTuning } from '../../../core/protocols/phi-accrual/phi-accrual.ts'
import type { Detector } from './membership.ts'

export interface PeerDetector extends Detector, PhiTuning {
  readonly everyMs: number
}
