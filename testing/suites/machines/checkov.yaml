framework: [terraform]
skip-download: true
output: json
skip-check:
  # Machines in a network that the modules create have public addresses. Those in a private network have none.
  - CKV_GCP_40
  # Disks, objects and secrets are encrypted with the cloud's own keys, unless the user gives kms_key.
  - CKV_AWS_145
  - CKV_AWS_149
  - CKV_AWS_189
  - CKV_GCP_37
  - CKV_GCP_38
  # The cores replace the tokens themselves, and only the cluster can make an operator key.
  - CKV2_AWS_57
  # The bucket of a release has two objects, which Terraform can write again from its inputs. So it needs no versions, replicas, expiry or events.
  - CKV_AWS_21
  - CKV_AWS_144
  - CKV2_AWS_61
  - CKV2_AWS_62
  - CKV_GCP_78
  # Access logs and flow logs need a destination that outlives the cluster, which the account's owner has to choose.
  - CKV_AWS_18
  - CKV_GCP_62
  - CKV2_AWS_11
  - CKV_GCP_26
  # The access logs of a network balancer cover only listeners that end TLS, and these pass it through.
  - CKV_AWS_91
  # Removing a region and `terraform destroy` have to delete balancers, which hold no data.
  - CKV_AWS_150
  # Detailed monitoring costs money, and the nodes store their own metrics every 10 seconds.
  - CKV_AWS_126
  # Nothing is in the default security group of a new VPC, and no rule of the modules refers to it.
  - CKV2_AWS_12
  # The firewall rules are in other modules than the network, where checkov does not find them.
  - CKV2_GCP_18
  # At most three zones are used, and subnets and disks ignore later changes of the list.
  - CKV_AWS_394
  # The addresses belong to the instances' network interfaces, which checkov does not follow.
  - CKV2_AWS_19
  # The backup's stack changes only when Terraform changes it.
  - CKV_AWS_124
  # This is for providers that trust GitHub, and ours trust roles on AWS.
  - CKV_GCP_125
