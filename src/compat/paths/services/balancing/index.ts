export type { Choice, Picker as Balancer } from '../../../../services/balancing/picker.ts'
export type { TwoChoicesPicker as LeastActive } from '../../../../services/balancing/power-of-two.ts'
export { leastActive, roundRobin } from '../../../services/discovery.ts'
