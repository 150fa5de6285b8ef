// One pass of a search through a topic. The broker keeps no state: each request returns the cursor for the next one.

import { pause, post } from './api.js'
import { make, styled } from './elements.js'
import { count, number } from './format.js'

// The broker is busy, or a partition has no leader.
const RETRIABLE = [429, 503]

export class Scan {
  totals = { passed: 0, scanned: 0, unreadable: 0, undecodable: 0 }
  found = 0
  // Matches that the broker has sent, but that `next` has not returned yet.
  waiting = []

  constructor(query) {
    this.query = query
  }

  get isRead() {
    return this.cursor === null
  }

  get isDone() {
    return this.isRead && this.waiting.length === 0
  }

  // The number of waiting matches before which no other can come.
  get ready() {
    return this.waiting.filter(match => this.horizon == null || match.time >= this.horizon).length
  }

  // Reads on, and returns up to `limit` matches.
  async next(isWanted, limit = Infinity) {
    if (!this.isRead && this.ready === 0) await this.read(isWanted)
    const matches = isWanted() ? this.waiting.splice(0, Math.min(limit, this.ready)) : []
    this.found += matches.length
    return matches
  }

  // A response that is no longer wanted does not move the cursor, so the scan can go on later without a gap.
  async read(isWanted) {
    const page = await post('search', { ...this.query, cursor: this.cursor }).catch(error => ({ error }))
    if (!isWanted()) return
    this.delay = page.error?.message
    if (page.error) {
      if (!RETRIABLE.includes(page.error.status)) throw page.error
      return pause(1000)
    }
    for (const name in this.totals) this.totals[name] += page[name]
    this.waiting = this.query.lines ? page.lines : [...this.waiting, ...page.messages].sort((a, b) => b.time - a.time)
    this.cursor = page.cursor
    this.horizon = page.horizon
    this.percent = Math.floor(100 * this.totals.passed / (this.totals.passed + page.left || 1))
  }

  get counts() {
    return `${number(this.found)} found in ${count(this.totals.scanned, 'message')}`
  }

  progress() {
    return [
      make('progress', { max: 100, value: this.percent }), styled('', ` Searching… ${this.counts}. `),
      styled('warning', this.delay && `${this.delay} Trying again…`),
    ]
  }

  // Why matches may be missing from the part that was searched. Empty if none can be.
  get gaps() {
    const { unreadable, undecodable } = this.totals
    const reasons = [
      unreadable > 0 && `${count(unreadable, 'message')} could not be read`,
      undecodable > 0 && `${count(undecodable, 'message')} could not be decoded with a schema`,
    ].filter(Boolean)
    return reasons.length ? `Matches may be missing: ${reasons.join(', and ')}.` : ''
  }
}
