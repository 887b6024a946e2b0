// Operator actions on the Cluster page: leader transfer and backup download. Both need the root role.

import { problemOf } from "../keys/writes.ts";
import { Button } from "../parts/button.tsx";
import { download } from "../parts/files.ts";
import { FormButton } from "../parts/form-dialog.tsx";
import { notify, notifyProblem } from "../parts/notice.ts";
import { client, requestJson } from "../session/api.ts";
import { me } from "../session/me.ts";
import { memberName, type ClusterView, type MemberView } from "./view.ts";

/** Offers to make `member` the leader. Only the leader accepts the request, so others link to its console. */
export function TransferButton(props: { readonly member: MemberView; readonly view: ClusterView }) {
  const { member, view } = props;
  const leader = view.members.find(({ id }) => id === view.leader);
  const isVoting = member.isLearner !== true && member.quorumFault === null;
  const isEligible = member !== leader && member.status !== null && isVoting;
  if (me.value?.isRoot !== true || me.value.isReadOnly || leader?.status == null || !isEligible) return null;
  const isOnLeader = leader.id === view.answeredBy;
  const transfer = async (): Promise<void> => {
    await requestJson("/kv/leader", { method: "POST", json: { id: member.id } });
    notify(`${memberName(member)} is now the leader.`);
  };
  return (
    <div class="buttons">
      <FormButton
        label="Make leader"
        title={`Transfer leadership to ${memberName(member)}?`}
        action="Transfer"
        isDisabled={() => !isOnLeader}
        submit={() => problemOf(transfer)}
      >
        {isOnLeader ? (
          <p>Writes pause briefly during the transfer.</p>
        ) : (
          <p>
            Only the leader can transfer leadership. Open{" "}
            <a href={`${leader.clientUrls[0]}/ui/#/cluster`}>the console of {memberName(leader)}</a>, or run{" "}
            <code>kvctl member transfer-leader {member.id}</code>.
          </p>
        )}
      </FormButton>
    </div>
  );
}

/** Downloads a backup. Without a leader, it takes this member's possibly stale state. */
export function BackupButton({ view }: { readonly view: ClusterView }) {
  if (me.value?.isRoot !== true || !view.canBackUp) return null;
  const isStale = view.leader === null;
  const backUp = async (): Promise<void> => {
    // A manual download must not silence the alert for a broken backup schedule.
    const path = `/kv/backup?record=false&stale=${isStale}`;
    let disposition = "";
    const chunks = await Array.fromAsync(
      client().download(path, {
        onOpen: ({ response }) => (disposition = response.header("content-disposition") ?? ""),
      }),
    );
    download(/filename="(.+)"/.exec(disposition)?.[1] ?? "kv.backup", chunks);
  };
  return (
    <p class="buttons">
      <Button icon="down" onClick={() => problemOf(backUp).then(notifyProblem)}>
        {isStale ? "Download backup (may be stale)" : "Download backup"}
      </Button>
    </p>
  );
}
