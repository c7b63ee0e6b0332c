"""Enables the callback broker_trio.cluster.recap_json for the neighbouring playbooks.

Ansible loads a callback that lies beside a playbook by itself, so operators need no ansible.cfg.
The callback's code is in playbooks/plugins/callback/.
"""

from ansible import constants
from ansible_collections.broker_trio.cluster.plugins.callback import recap_json


class CallbackModule(recap_json.CallbackModule):
    # It must not run twice if the operator has enabled it by its full name.
    CALLBACK_NEEDS_ENABLED = "broker_trio.cluster.recap_json" in constants.CALLBACKS_ENABLED
