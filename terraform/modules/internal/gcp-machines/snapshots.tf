resource "google_compute_resource_policy" "snapshots" {
  name   = "${var.prefix}-snapshots"
  region = var.region

  snapshot_schedule_policy {
    schedule {
      daily_schedule {
        days_in_cycle = 1
        start_time    = "03:00"
      }
    }

    retention_policy {
      max_retention_days    = 7
      on_source_disk_delete = "KEEP_AUTO_SNAPSHOTS"
    }
  }
}

resource "google_compute_disk_resource_policy_attachment" "snapshots" {
  for_each = local.nodes
  name     = google_compute_resource_policy.snapshots.name
  disk     = google_compute_disk.data[each.key].name
  zone     = google_compute_disk.data[each.key].zone

  lifecycle {
    replace_triggered_by = [google_compute_disk.data[each.key].disk_id]
  }
}
